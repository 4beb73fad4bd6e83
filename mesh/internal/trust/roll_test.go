package trust_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/trust"
)

// The edge gets a removal's key from the server while that key is on offer. The remover has never met the three other hosts.
func TestSecondHandKeyLeavesAnArrivingHostOffTheRoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		offline, arriving, knownArriving := identity.NodeID{0xf1}, identity.NodeID{0xf2}, identity.NodeID{0xf3}
		alsoKnows := func(cfg *trust.Config, ids ...identity.NodeID) {
			members := cfg.Members
			cfg.Members = func() []identity.NodeID { return slices.Concat(members(), ids) }
		}
		remover := c.start(nil)
		server := c.start(func(n *node) { n.change = func(cfg *trust.Config) { alsoKnows(cfg, knownArriving) } })
		edge := c.start(func(n *node) {
			n.isUnreachable.Store(true)
			n.change = func(cfg *trust.Config) {
				alsoKnows(cfg, offline, arriving, knownArriving)
				cfg.Arriving = func() []identity.NodeID { return []identity.NodeID{arriving, knownArriving} }
			}
		})

		if _, err := remover.Rotator.Rotate(trust.RotateOptions{ForRemoval: true}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		remover.isUnreachable.Store(true)
		edge.isUnreachable.Store(false)
		if err := edge.Compare(t.Context(), server.id); err != nil || edge.Keys().Next != 2 {
			t.Fatalf("the edge has the keys %+v (%v), want key 2 on offer", edge.Keys(), err)
		}

		for id, want := range map[identity.NodeID]bool{offline: true, arriving: false, knownArriving: true} {
			if got := edge.Roll.Suffices(1, id); got != want {
				t.Errorf("key 1 suffices for %s: %t, want %t", id.Short(), got, want)
			}
		}
	})
}
