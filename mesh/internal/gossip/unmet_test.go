package gossip_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/gossip"
	"github.com/serialspan/serialspan/mesh/internal/topology"
)

// A node announces far more fake members than there are real ones. Broadcasts must still reach the real members,
// which stay alive, and the fake ones must expire within minutes.
func TestInventedMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { checkInvented(t, startCluster(t, 5, lan)) })
}

// This is like TestInventedMembers, but a follower announces the fake members to its hub.
func TestInventedMembersWithHub(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, views, existing := newCluster(t, lan), make([]starView, 5), map[identity.NodeID]topology.Member{}
		for i := range views {
			views[i].Store(&topology.View{})
			n := c.start(i, 1, func(config *gossip.Config) { config.Hubs = &views[i] })
			existing[n.id] = topology.Member{IsVerified: true, HasPath: true}
		}

		hubs := []identity.NodeID{c.nodes[1].id}
		views[1].Store(&topology.View{IsHub: true, Members: existing})
		for _, i := range []int{0, 2, 3, 4} {
			views[i].Store(&topology.View{Hubs: hubs, Members: existing})
			if err := c.nodes[i].Join(t.Context(), hubs[0]); err != nil {
				t.Fatal(err)
			}
		}
		within(t, 5*time.Second, "all are alive", allAlive(c.nodes))
		checkInvented(t, c)
	})
}

// starView is a gossip.Hubs whose paths never change.
type starView struct{ atomic.Pointer[topology.View] }

func (v *starView) View() *topology.View          { return v.Load() }
func (v *starView) Probe(id identity.NodeID) bool { return !v.Load().Members[id].HasPath }
func (v *starView) WantDirect(identity.NodeID)    {}

// checkInvented makes the first of five nodes announce fake members to the second, and checks the cluster until
// they expire.
func checkInvented(t *testing.T, c *cluster) {
	const invented = 300
	var records [][]byte
	for i := range invented {
		records = append(records, record(identity.FromSeed([32]byte{byte(i), byte(i >> 8), 99}), 1))
	}
	if err := c.nodes[0].Announce(c.nodes[1].id, records); err != nil {
		t.Fatal(err)
	}

	count := func(n *node) (alive int) {
		for _, m := range n.Members() {
			if m.State == gossip.Alive {
				alive++
			}
		}
		return alive
	}
	within(t, 5*time.Second, "all are told", func() bool { return count(c.nodes[4]) == invented+len(c.nodes) })

	began, said, worst := time.Now(), 0, time.Duration(0)
	for count(c.nodes[4]) > len(c.nodes) {
		if time.Since(began) > 20*time.Minute {
			t.Fatalf("%d members are alive after %v, want %d", count(c.nodes[4]), time.Since(began), len(c.nodes))
		}

		said++
		news := fmt.Sprint("news ", said)
		if err := c.nodes[said%5].Broadcast("news", []byte(news)); err != nil {
			t.Fatal(err)
		}
		worst = max(worst, within(t, time.Second, news, func() bool {
			for i, n := range c.nodes {
				if i != said%5 && n.got(news) == 0 {
					return false
				}
			}
			return true
		}))

		if !allAlive(c.nodes)() {
			t.Fatalf("a real member is no longer alive after %v", time.Since(began))
		}
		time.Sleep(5 * time.Second)
	}
	t.Logf("gone after %v; news took %v at most", time.Since(began), worst)
}
