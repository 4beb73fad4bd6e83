package gossip

import (
	"bufio"
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/topology"
)

// probingHubs has a constant view, and records which members are probed. They all respond.
type probingHubs struct {
	Hubs
	view   topology.View
	probed map[identity.NodeID]bool
}

func (h *probingHubs) View() *topology.View { return &h.view }

func (h *probingHubs) Probe(id identity.NodeID) (isLost bool) {
	h.probed[id] = true
	return false
}

// announce reports a living member with the given record, as memberlist does.
func announce(g *Gossip, id identity.NodeID, record string) {
	(*delegate)(g).NotifyUpdate(&memberlist.Node{Name: id.String(), Meta: []byte(record)})
}

// A follower gets two listings from its hub, an hour apart, and both omit a distant site. It must probe that site
// only if both came from the same process. memberlist can apply the hub's new record before or after the listing.
func TestEmptyListingsOfARestartedHub(t *testing.T) {
	self, hub, site := identity.NodeID{1}, identity.NodeID{2}, identity.NodeID{3}
	for _, row := range []struct {
		name          string
		before, after string // the hub's record before and after the second listing
		wantProbe     bool
	}{
		{"no restart", "first", "first", true},
		{"the new record comes first", "second", "second", false},
		{"the listing comes first", "first", "second", false},
	} {
		synctest.Test(t, func(t *testing.T) {
			hubs := &probingHubs{view: topology.View{Hubs: []identity.NodeID{hub}}, probed: map[identity.NodeID]bool{}}
			config := required(self)
			config.Hubs = hubs
			g, err := New(config)
			if err != nil {
				t.Fatal(err)
			}
			receiveEmptyListing := func() {
				noUpdates := bufio.NewReader(bytes.NewReader([]byte{0, 0}))
				if err := (delta{gossip: g, peer: hub, r: noUpdates}).receiveUpdates(listing{hub: {}}); err != nil {
					t.Fatal(err)
				}
			}

			announce(g, site, "site")
			announce(g, hub, "first")
			receiveEmptyListing()
			time.Sleep(time.Hour)
			announce(g, hub, row.before)
			receiveEmptyListing()
			announce(g, hub, row.after)

			(&watcher{gossip: g}).round(hubs.View())
			if hubs.probed[site] != row.wantProbe {
				t.Errorf("%s: the site is probed: got %v, want %v", row.name, hubs.probed[site], row.wantProbe)
			}
		})
	}
}
