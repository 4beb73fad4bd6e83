package intercept

import (
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

func TestOpenOrderIgnoresSpelling(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	server := http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name := strings.TrimPrefix(r.URL.Query().Get("name"), "zone=")
		found := client.Device{Device: registry.Device{Name: name, State: registry.StateAvailable}, NodeID: identity.NodeID{1}}
		_ = json.NewEncoder(w).Encode(client.ResolveAnswer{API: client.Version, Resolution: client.Resolution{Device: found}})
	})}
	go server.Serve(listener)
	defer server.Close()

	for names, want := range map[string][]int{"a b": {0, 1}, "b a": {1, 0}, "b c zone=a": {2, 0, 1}, "a zone=a": nil} {
		var devices []Device
		for name := range strings.FieldsSeq(names) {
			devices = append(devices, Device{Name: name, Wait: true})
		}
		order, err := openOrder(t.Context(), client.New(client.Config{Socket: socket}), devices)
		if !slices.Equal(order, want) || errors.Is(err, client.Invalid) != (want == nil) {
			t.Errorf("%s: order %v, %v; want %v", names, order, err, want)
		}
	}
}
