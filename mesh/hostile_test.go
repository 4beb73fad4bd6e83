package mesh_test

import (
	"encoding/binary"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/mesh/roster"
)

// A working path overrides gossip. If a member's gossip cannot be decrypted, memberlist declares it dead, but it
// must stay listed as alive for as long as it is reachable.
func TestPathOutweighsGossip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, lan)
		hub := net.Start("hub", meshtest.Options{ForgetAfter: time.Minute})
		edge := net.Start("edge", meshtest.Options{Join: []*meshtest.Node{hub}})
		net.WaitFor(2*time.Second, "both to see both alive", allAlive(hub, edge))

		if err := edge.Misunderstand(); err != nil {
			t.Fatal(err)
		}
		for range 3 * 60 * 10 {
			if state := hub.State(edge); state != mesh.Alive {
				t.Fatalf("the edge is %v, want alive", state)
			}
			time.Sleep(100 * time.Millisecond)
		}
		if !hub.DeadInGossip(edge.Self()) {
			t.Fatal("gossip still considers the edge alive, so the test proves nothing")
		}

		net.Cut([]*meshtest.Node{hub}, []*meshtest.Node{edge})
		took := net.WaitFor(30*time.Second, "the edge to be dead", func() bool { return hub.State(edge) == mesh.Dead })
		t.Logf("dead %v after the cut", took)
	})
}

// invent returns a validly signed record for a member that does not exist.
func invent(t *testing.T, cluster identity.ClusterID, number int) roster.Signed {
	t.Helper()
	seed := [32]byte{31: 1}
	binary.BigEndian.PutUint32(seed[:], uint32(number))
	record := roster.Record{Name: "invented", Start: roster.Start{1}, Epoch: 1, Sequence: 1}
	copy(record.WireGuard[:], seed[:])
	signed, err := roster.Sign(identity.FromSeed(seed), cluster, record)
	if err != nil {
		t.Fatal(err)
	}
	return signed
}

// A node's roster is filled with fake members that gossip reports as alive. Real members must still be able to
// join, and only a few of the fake ones may become WireGuard peers.
func TestFakeMembersDoNotBlockJoins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, lan)
		hub := net.Start("hub", meshtest.Options{})

		for i := range roster.MaxRecords {
			signed := invent(t, net.Secret().Cluster, i)
			hub.HearAlive(signed)
			if i < 200 {
				_ = hub.Contact(signed.ID()) // the member may already have been evicted
			}
		}
		if peers := hub.Status().Peers; peers < 10 || peers > 20 {
			t.Errorf("%d fake members are WireGuard peers, want 10 to 20", peers)
		}

		join := meshtest.Options{Join: []*meshtest.Node{hub}}
		edge, consumer := net.Start("edge", join), net.Start("consumer", join)
		time.Sleep(5 * time.Second) // sleep, because polling this many members is slow
		if !allAlive(hub, edge, consumer)() {
			t.Errorf("the hub lists the edge as %v and the consumer as %v, want all members alive", hub.State(edge), hub.State(consumer))
		}
		if known := len(hub.Members()); known != roster.MaxRecords+1 {
			t.Errorf("%d members are known, want %d", known, roster.MaxRecords+1)
		}
	})
}
