package mesh_test

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/meshtest"
)

// unlisted returns a condition that holds when none of the nodes lists removed as a member.
func unlisted(removed *meshtest.Node, nodes ...*meshtest.Node) func() bool {
	return func() bool {
		for _, n := range nodes {
			if _, known := n.Member(removed); known {
				return false
			}
		}
		return true
	}
}

// An administrator removes a member that has an open stream. All members must drop it promptly, and its stream
// must end with an error that gives the reason. It must stay removed after every node has restarted.
func TestRemove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := newNetwork(t, lan)
		var admin identity.NodeID
		o := meshtest.Options{Protocols: []string{"chat/1"}, Admins: func() []identity.NodeID { return []identity.NodeID{admin} }}
		nodes := start(network, o, "admin", "b", "c", "lost")
		rest, lost := nodes[:3], nodes[3]
		admin = rest[0].Self()

		streams := make(chan net.Conn, 1)
		go func() {
			conn, _, _ := rest[1].Accept(t.Context(), "chat/1")
			streams <- conn
		}()
		conn, err := lost.Dial(t.Context(), rest[1].Self(), "chat/1")
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conn.Write([]byte("x"))
		defer (<-streams).Close()

		removed, err := rest[0].Remove(lost.Self(), "lost")
		if err != nil || !removed.Honoured {
			t.Fatalf("Remove = %+v, %v; want an honoured removal", removed, err)
		}
		took := network.WaitFor(3*time.Second, "all to part with it", unlisted(lost, rest...))
		t.Logf("out everywhere after %v", took)

		conn.SetReadDeadline(time.Now().Add(time.Second))
		if _, err := conn.Read(make([]byte, 1)); err == nil || !strings.Contains(err.Error(), "the peer has removed this host") {
			t.Errorf("the removed host's stream ended with %v, want an error that mentions the removal", err)
		}
		for _, n := range rest {
			if _, err := n.Dial(t.Context(), lost.Self(), "chat/1"); !errors.Is(err, mesh.ErrRemoved) {
				t.Errorf("%s: dialing the removed host returned %v, want ErrRemoved", n.Name, err)
			}
		}

		time.Sleep(5 * time.Minute) // the removed host keeps sending joins, gossip and probes
		if !unlisted(lost, rest...)() {
			t.Fatal("the removed host is a member again")
		}
		if !strings.Contains(problems(lost), "removed from the cluster") {
			t.Errorf("the removed host reports %q, want it to mention the removal", problems(lost))
		}

		for i := range rest {
			rest[i].Stop()
		}
		for i := range rest {
			rest[i] = rest[i].Restart()
		}
		lost.Stop()
		lost = lost.Restart()
		time.Sleep(5 * time.Minute)
		if !unlisted(lost, rest...)() || !allAlive(rest...)() {
			t.Errorf("after the restarts, the removed host is unlisted: %v, the others are alive: %v; want both true", unlisted(lost, rest...)(), allAlive(rest...)())
		}

		all := rest[2].Removals()
		if len(all) != 1 {
			t.Errorf("Removals = %+v, want one", all)
			return
		}
		if all[0].ID != lost.Self() || all[0].Name != "lost" {
			t.Errorf("the removed host is %v (%q), want %v (\"lost\")", all[0].ID, all[0].Name, lost.Self())
		}
		if all[0].By != admin || !all[0].Honoured {
			t.Errorf("removal = %+v, want it honoured and issued by %v", all[0], admin)
		}
	})
}

// A member misses a removal during a partition, and stays connected to the removed host. When the partition heals,
// it learns of the removal from any member, and drops that host.
func TestRemoveReachesTheOtherHalf(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := newNetwork(t, lan)
		var admin identity.NodeID
		o := meshtest.Options{Admins: func() []identity.NodeID { return []identity.NodeID{admin} }}
		nodes := start(network, o, "admin", "b", "far", "lost")
		admin = nodes[0].Self()

		network.Cut(nodes[:2], nodes[2:])
		time.Sleep(5 * time.Minute)
		if _, err := nodes[0].Remove(nodes[3].Self(), "lost"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if unlisted(nodes[3], nodes[2])() {
			t.Fatal("the removal reached the other half during the partition")
		}

		nodes[0].Stop() // so the removal must come from b, not from its issuer
		network.Heal(nodes[:2], nodes[2:])
		took := network.WaitFor(time.Minute, "the other half to part with it", unlisted(nodes[3], nodes[1:3]...))
		t.Logf("out in the other half %v after the halves met", took)
		network.WaitFor(time.Minute, "the halves to be one", allAlive(nodes[1:3]...))
	})
}

// A removal by a host that is not an administrator takes effect only on that host.
func TestRemoveByNonAdmin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := newNetwork(t, lan)
		var admins []identity.NodeID
		o := meshtest.Options{Admins: func() []identity.NodeID { return admins }}
		nodes := start(network, o, "a", "b", "c")

		if _, err := nodes[1].Remove(nodes[2].Self(), "c"); err != nil {
			t.Fatal(err)
		}
		network.WaitFor(3*time.Second, "b to part with c", unlisted(nodes[2], nodes[1]))
		time.Sleep(5 * time.Minute)
		if nodes[0].State(nodes[2]) != mesh.Alive || nodes[0].State(nodes[1]) != mesh.Alive || !unlisted(nodes[2], nodes[1])() {
			t.Errorf("a lists c as %v and b as %v, b has dropped c: %v; want alive, alive and true", nodes[0].State(nodes[2]), nodes[0].State(nodes[1]), unlisted(nodes[2], nodes[1])())
		}
		if all := nodes[0].Removals(); len(all) != 1 || all[0].Honoured {
			t.Errorf("a knows of %+v, want a removal that is not honoured", all)
		}

		if _, err := nodes[1].Remove(nodes[1].Self(), ""); !errors.Is(err, mesh.ErrRemoveSelf) {
			t.Errorf("removing itself returned %v, want ErrRemoveSelf", err)
		}

		// Once b becomes an administrator, its earlier removal is honoured.
		admins = []identity.NodeID{nodes[1].Self()}
		nodes[0].AdminsChanged()
		network.WaitFor(3*time.Second, "a to part with c", unlisted(nodes[2], nodes[0]))
	})
}

// A host is removed, and then the secret is rotated. Neither the removed host nor a new identity with the old
// secret may get the new one.
func TestRemovedGetsNoNewSecret(t *testing.T) {
	for _, admission := range []string{"secret", "allowlist"} {
		t.Run(admission, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := newNetwork(t, lan)
				var admin identity.NodeID
				var listed map[identity.NodeID]bool
				o := meshtest.Options{
					Admins: func() []identity.NodeID { return []identity.NodeID{admin} },
					Admit:  func(id identity.NodeID) bool { return listed == nil || listed[id] },
				}
				nodes := start(network, o, "admin", "b", "lost")
				admin = nodes[0].Self()
				if admission == "allowlist" {
					listed = map[identity.NodeID]bool{}
					for _, n := range nodes {
						listed[n.Self()] = true
					}
				}

				lost := nodes[2]
				if _, err := nodes[0].Remove(lost.Self(), "lost"); err != nil {
					t.Fatal(err)
				}
				rotate(t, network, nodes[0], mesh.RotateOptions{})
				again := network.Start("lost", meshtest.Options{Join: nodes[:2]})
				time.Sleep(5 * time.Minute)

				if !onKey(2, nodes[:2]...)() || lost.Secret().KeyNumber != 1 || again.Secret().KeyNumber != 1 {
					t.Errorf("the removed host has key %d and its new identity key %d; want 1 for both, and 2 on the members", lost.Secret().KeyNumber, again.Secret().KeyNumber)
				}
				if !unlisted(lost, nodes[:2]...)() || !unlisted(again, nodes[:2]...)() {
					t.Error("the removed host or its new identity is listed as a member")
				}
			})
		})
	}
}

// An open stream is neither interrupted nor delayed by a rotation of the secret.
func TestStreamSurvivesRotation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := newNetwork(t, lan)
		nodes := start(network, meshtest.Options{Protocols: []string{"chat/1"}}, "a", "b", "c")

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		go func() {
			conn, _, err := nodes[1].Accept(ctx, "chat/1")
			if err == nil {
				io.Copy(conn, conn)
				conn.Close()
			}
		}()
		conn, err := nodes[2].Dial(ctx, nodes[1].Self(), "chat/1")
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()

		slowest := time.Duration(0)
		for i := range 300 {
			if i == 50 || i == 150 {
				if _, err := nodes[0].Rotate(mesh.RotateOptions{}); err != nil {
					t.Fatal(err)
				}
			}

			began := time.Now()
			if _, err := conn.Write([]byte{byte(i)}); err != nil {
				t.Fatal(err)
			}
			back := make([]byte, 1)
			if _, err := io.ReadFull(conn, back); err != nil || back[0] != byte(i) {
				t.Fatalf("byte %d came back as %v, %v", byte(i), back, err)
			}
			slowest = max(slowest, time.Since(began))
		}

		if slowest > 25*time.Millisecond {
			t.Errorf("the slowest round trip during two rotations took %v, want at most 25ms", slowest)
		}
		if !onKey(3, nodes...)() {
			t.Error("the secret did not change twice")
		}
	})
}
