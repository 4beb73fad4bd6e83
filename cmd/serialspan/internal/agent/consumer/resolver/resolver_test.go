package resolver

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
)

// shortNames is a cluster whose members have no names.
type shortNames struct{ Cluster }

func (shortNames) NameOf(id identity.NodeID) string { return id.Short() }

// The list of opened devices stays bounded when a local user opens a device with thousands of different queries.
func TestOpenedIsBounded(t *testing.T) {
	r := Open(Config{
		Dir: t.TempDir(), Logger: slog.New(slog.DiscardHandler), Registry: new(registry.Registry),
		NodeID: func(string) (string, bool) { return "", false }, Cluster: shortNames{},
	})
	defer r.opened.Close()
	const room = 5
	nearlyFull := map[string]openedStick{}
	for i := range maxOpened - room {
		nearlyFull[fmt.Sprint("name", i)] = openedStick{Device: "meter"}
	}
	if err := r.opened.Put(nearlyFull); err != nil {
		t.Fatal(err)
	}

	for i := maxOpened - room; i < maxOpened+room; i++ {
		if all := problem.Texts(r.Problems()); (len(all) == 1 && strings.HasPrefix(all[0], "opened.json: it has 4000 names")) != (i >= maxOpened) {
			t.Fatalf("after %d names, the problems are %q; want one only once the list is full", i, all)
		}
		r.Remember(fmt.Sprint("kind=meter,kind=meter,n=", i), use.Target{Device: "meter"})
	}
	if have := len(r.opened.Get()); have != maxOpened {
		t.Errorf("%d queries are remembered, want %d", have, maxOpened)
	}
}
