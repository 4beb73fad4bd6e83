package serialdevice

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/client-go/tools/cache"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/registry/naming"
)

// NameOf converts a device name to a valid Kubernetes name, and leaves valid names unchanged.
func TestNameOf(t *testing.T) {
	for device, want := range map[string]string{
		"garage-zwave": "garage-zwave", "wyse1.home.arpa-serial": "wyse1-home-arpa-serial", "Shed_Meter.": "shed-meter",
		"3d--printer": "3d--printer", "a-_.": "a", strings.Repeat("A", naming.MaxLen): strings.Repeat("a", naming.MaxLen),
	} {
		if have := NameOf(device); have != want || !naming.Valid(device) || len(validation.IsDNS1123Label(have)) > 0 {
			t.Errorf("%q becomes %q, want %q", device, have, want)
		}
	}
}

// agentWith returns a client of an agent that knows these devices.
func agentWith(t *testing.T, devices ...client.Device) *client.Client {
	return agentSaying(t, client.DevicesAnswer{API: client.Version, Devices: devices})
}

// agentSaying returns a client for a fake agent that always sends the given response.
func agentSaying(t *testing.T, answer client.DevicesAnswer) *client.Client {
	socket := filepath.Join(t.TempDir(), "agent.sock")
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	server := http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(answer)
	})}
	go server.Serve(listener)
	t.Cleanup(func() { _ = server.Shutdown(context.Background()) })
	return client.New(client.Config{Socket: socket})
}

// An agent that has just started does not know the devices of other nodes yet, so they must not be reported as
// missing.
func TestQueryDuringStart(t *testing.T) {
	query := Store{}.Query(agentSaying(t, client.DevicesAnswer{API: client.Version, Starting: true}))
	if _, err := query(t.Context(), "lock"); err == nil || !strings.Contains(err.Error(), "has just started") {
		t.Errorf("query returned %v, want an error saying that the agent has just started", err)
	}
}

// A node requests the stick of a SerialDevice by NodeID, which bypasses the agent's own binding of the name. A
// single change to the SerialDevice therefore accepts a new stick on all nodes.
func TestQuery(t *testing.T) {
	old := client.Device{Node: "shed", NodeID: identity.NodeID{1}, Device: registry.Device{
		Name: "shed.lock", State: client.DeviceAway, Hardware: registry.Hardware{Path: "/dev/ttyS1"},
	}}
	again := old
	again.NodeID, again.State = identity.NodeID{2}, client.DeviceAvailable
	store := Store{cache.NewSharedIndexInformer(nil, &unstructured.Unstructured{}, 0, nil)}
	query := store.Query(agentWith(t, old, again))

	want := func(name, want, fails string) {
		t.Helper()
		have, err := query(t.Context(), name)
		if have != want {
			t.Errorf("query for %s is %q, want %q", name, have, want)
		}
		if (err != nil) != (fails != "") {
			t.Errorf("query for %s returned the error %v, want %q", name, err, fails)
		}
		if err != nil && !strings.Contains(err.Error(), fails) {
			t.Errorf("query for %s returned the error %q, want it to contain %q", name, err, fails)
		}
	}

	d := SerialDevice{Status: Status{Hardware: HardwareOf(old), Node: "shed", NodeID: old.NodeID.String()}}
	d.Name = "shed-lock"
	set := func(hardware string) {
		d.Spec.Hardware = hardware
		object, err := runtime.DefaultUnstructuredConverter.ToUnstructured(&d)
		if err == nil {
			err = store.informer.GetStore().Add(&unstructured.Unstructured{Object: object})
		}
		if err != nil {
			t.Fatal(err)
		}
	}

	want("shed-lock", "shed.lock", "") // no SerialDevice has been loaded from the API server yet
	want("furnace", "", "no member")
	set(HardwareOf(old))
	want("shed-lock", "shed.lock@"+old.NodeID.String(), "")
	set(HardwareAtNodeID(again))
	want("shed-lock", "shed.lock@"+again.NodeID.String(), "")
	set("0658:0200 A1B2C3D4")
	want("shed-lock", "", "kubectl describe serialdevice shed-lock")
}
