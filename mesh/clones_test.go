package mesh_test

import (
	"context"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/tests/scope"
	"github.com/serialspan/serialspan/tests/seeds"
	"github.com/serialspan/serialspan/tests/wait"
)

// cloneFixture is a cluster in which tests clone the disk of shed. The server opens streams to shed.
type cloneFixture struct {
	t                   *testing.T
	net                 *meshtest.Network
	options             meshtest.Options // used to start shed and its clones
	cloud, server, shed *meshtest.Node
}

var routers = map[string]meshtest.NATKind{"one network": meshtest.NoNAT, "routers": meshtest.Cone, "symmetric routers": meshtest.Symmetric}

func newCloneFixture(t *testing.T, net *meshtest.Network, router meshtest.NATKind) *cloneFixture {
	c := &cloneFixture{t: t, net: net, cloud: net.Start("cloud", meshtest.Options{Relay: mesh.RelayOn})}
	c.options = meshtest.Options{Protocols: []string{"chat/1"}, Join: []*meshtest.Node{c.cloud}, NAT: meshtest.NAT{Kind: router}}
	c.server = net.Start("server", c.options)
	c.shed = c.serve(net.Start("shed", c.options))
	net.WaitFor(30*time.Second, "all to see all", allAlive(c.cloud, c.server, c.shed))
	return c
}

// disk returns a copy of shed's state directory.
func (c *cloneFixture) disk() string {
	dir := c.t.TempDir()
	files, err := os.ReadDir(c.shed.Dir)
	for _, f := range files {
		var data []byte
		if data, err = os.ReadFile(filepath.Join(c.shed.Dir, f.Name())); err == nil {
			err = os.WriteFile(filepath.Join(dir, f.Name()), data, 0o600)
		}
	}
	if err != nil {
		c.t.Fatal(err)
	}
	return dir
}

// boot starts a new host from a copied state directory.
func (c *cloneFixture) boot(disk string, otherBoard bool) *meshtest.Node {
	o := c.options
	o.StateDir, o.OtherBoard = disk, otherBoard
	return c.serve(c.net.Start("shed", o))
}

// serve makes a host respond to each byte on a stream with the last byte of its IP address, so that tests can tell
// clones apart.
func (c *cloneFixture) serve(n *meshtest.Node) *meshtest.Node {
	go func() {
		for {
			conn, _, err := n.Accept(context.Background(), "chat/1")
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				for b := make([]byte, 1); err == nil; {
					if _, err = conn.Read(b); err == nil {
						_, err = conn.Write([]byte{markOf(n)})
					}
				}
			}()
		}
	}()
	return n
}

func markOf(n *meshtest.Node) byte { return n.Addr.Addr().As4()[3] }

// responder returns the last address byte of the host that responds on conn, or 0 if there is no response.
func responder(conn net.Conn) byte {
	conn.SetDeadline(time.Now().Add(5 * time.Second))
	b := make([]byte, 1)
	if _, err := conn.Write(b); err == nil {
		io.ReadFull(conn, b)
	}
	return b[0]
}

// reaches returns a condition that holds when the server dials n's NodeID and n itself responds.
func (c *cloneFixture) reaches(n *meshtest.Node) func() bool {
	return func() bool {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		conn, err := c.server.Dial(ctx, n.Self(), "chat/1")
		if err != nil {
			return false
		}
		defer conn.Close()
		return responder(conn) == markOf(n)
	}
}

func yielded(n *meshtest.Node) bool {
	_, is := n.YieldedTo()
	return is
}

// listClones returns a condition that holds when each of the nodes lists exactly the given clones.
func listClones(nodes []*meshtest.Node, copies ...*meshtest.Node) func() bool {
	return func() bool {
		for _, n := range nodes {
			known := n.Copies()
			if len(known) != len(copies) {
				return false
			}
			for _, one := range copies {
				if !slices.ContainsFunc(known, func(c mesh.Copy) bool { return c.Of == one.Self() && c.Addresses[0] == one.Addr.Addr() }) {
					return false
				}
			}
		}
		return true
	}
}

// Clones of a running host do not disturb its streams, and all members list them. A clone takes over when the
// original crashes, but not while the original's agent restarts.
func TestCopiesYieldToTheMachineThatRuns(t *testing.T) {
	for name, router := range routers {
		if !scope.HasCase(t, router == meshtest.Cone) {
			continue
		}

		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCloneFixture(t, newNetwork(t, lan), router)
				conn, err := c.server.Dial(t.Context(), c.shed.Self(), "chat/1")
				if err != nil {
					t.Fatal(err)
				}
				defer conn.Close()

				one, two := c.boot(c.disk(), false), c.boot(c.disk(), false)
				for range 300 {
					if got := responder(conn); got != markOf(c.shed) {
						t.Fatalf("host %d responded on the open stream, want %d", got, markOf(c.shed))
					}
					time.Sleep(200 * time.Millisecond)
				}

				if !listClones([]*meshtest.Node{c.cloud, c.server, c.shed}, one, two)() || !one.Status().Duplicate || !c.shed.Status().Duplicate {
					t.Errorf("the server lists the clones %v and the original lists %v; want both clones listed everywhere, and Duplicate set", c.server.Copies(), c.shed.Copies())
				}
				if at, is := one.YieldedTo(); !is || at[0] != c.shed.Addr.Addr() || c.shed.Status().Epoch != 1 {
					t.Errorf("the clone yielded to %v and the original is in epoch %d, want %v and epoch 1", at, c.shed.Status().Epoch, c.shed.Addr.Addr())
				}

				c.shed.Stop()
				time.Sleep(5 * time.Second)
				c.shed = c.serve(c.shed.Restart())
				time.Sleep(time.Minute)
				if !yielded(one) || !yielded(two) {
					t.Errorf("after the original restarted, the clones have yielded = %v and %v, want both true", yielded(one), yielded(two))
				}
				if !c.reaches(c.shed)() {
					t.Error("the server cannot reach the restarted original")
				}
				if !listClones([]*meshtest.Node{c.server}, one, two)() {
					t.Errorf("after the original restarted, the server lists the clones %v, want both", c.server.Copies())
				}

				two.Crash()
				wait.InVirtualTime(t, 15*time.Second, "the second copy to be forgotten", listClones([]*meshtest.Node{c.cloud, c.server, c.shed}, one))

				c.shed.Crash()
				took := c.net.WaitFor(25*time.Second, "the copy to take over", c.reaches(one))
				t.Logf("the copy answers %v after the original's end", took)
				if len(c.server.Copies()) > 0 || one.Status().Duplicate {
					t.Errorf("after the takeover, the server lists the clones %v; want none, and Duplicate cleared", c.server.Copies())
				}
			})
		})
	}
}

func TestCopiesYieldToTheMachineThatRunsAtFullSize(t *testing.T) {
	TestCopiesYieldToTheMachineThatRuns(t)
}

// The host on the original hardware reclaims its identity from a clone that started first, and again after an
// outage. If both have accepted their hardware, the process that ran first reclaims it.
func TestCopyGivesTheIdentityBack(t *testing.T) {
	for name, router := range routers {
		if !scope.HasCase(t, router == meshtest.Symmetric) {
			continue
		}

		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCloneFixture(t, newNetwork(t, lan), router)
				c.shed.Stop()
				other := c.boot(c.disk(), true)
				for range 3 { // give the clone a higher epoch than the original
					other.Stop()
					other = c.serve(other.Restart())
				}
				c.net.WaitFor(5*time.Second, "the other board to answer", c.reaches(other))

				time.Sleep(time.Minute)
				c.shed = c.serve(c.shed.Restart())
				c.net.WaitFor(2*time.Second, "the recorded board to answer", c.reaches(c.shed))
				wait.InVirtualTime(t, 20*time.Second, "the other board to yield", listClones([]*meshtest.Node{c.cloud, c.server, c.shed}, other))
				if !c.server.Copies()[0].OtherBoard {
					t.Errorf("the server lists the clones %v, want OtherBoard set", c.server.Copies())
				}

				for range 2 {
					rest := []*meshtest.Node{c.cloud, c.server, other}
					c.net.Cut([]*meshtest.Node{c.shed}, rest)
					c.net.WaitFor(time.Minute, "the copy to take over", c.reaches(other))
					time.Sleep(time.Minute)

					c.net.Heal([]*meshtest.Node{c.shed}, rest)
					c.net.WaitFor(45*time.Second, "the original to be back", c.reaches(c.shed))
					wait.InVirtualTime(t, 20*time.Second, "the copy to yield", func() bool { return yielded(other) })
					other.AcceptBoard() // the original must win the second round too, when the clone no longer reports different hardware
				}
			})
		})
	}
}

func TestCopyGivesTheIdentityBackAtFullSize(t *testing.T) { TestCopyGivesTheIdentityBack(t) }

// The only host of a cluster is cloned to create a second one. The clone must yield to the original.
func TestCopyOfTheOnlyMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, lan)
		c := &cloneFixture{t: t, net: net, shed: net.Start("shed", meshtest.Options{})}
		time.Sleep(time.Second)
		c.options.Join = []*meshtest.Node{c.shed}
		other := c.boot(c.disk(), false)
		time.Sleep(time.Minute)
		if !yielded(other) || !listClones([]*meshtest.Node{c.shed}, other)() {
			t.Errorf("clone yielded = %v, and the original lists %v; want true, and the clone listed", yielded(other), c.shed.Copies())
		}
	})
}

// Several clones start at random times on a lossy network. Exactly one must end up with the identity.
func TestOneOfManyCopiesWins(t *testing.T) {
	for seed := range seeds.Few(t, 6) {
		synctest.Test(t, func(t *testing.T) {
			cryptotest.SetGlobalRandom(t, seed)
			random := rand.New(rand.NewPCG(seed, 0))
			link := meshtest.Link{Delay: time.Duration(1+random.IntN(100)) * time.Millisecond, Loss: 0.05 * random.Float64()}
			c := newCloneFixture(t, meshtest.NewSeeded(t, link, seed), meshtest.NATKind(random.IntN(3)))
			c.shed.Crash()

			var all, recorded []*meshtest.Node
			for range 2 + random.IntN(3) {
				otherBoard := random.IntN(3) == 0
				all = append(all, c.boot(c.disk(), otherBoard))
				if !otherBoard {
					recorded = append(recorded, all[len(all)-1])
				}
				time.Sleep(time.Duration(random.IntN(2)*random.IntN(3000)) * time.Millisecond)
			}

			time.Sleep(time.Minute)
			holders := slices.DeleteFunc(slices.Clone(all), yielded)
			if len(holders) != 1 || len(recorded) > 0 && !slices.Contains(recorded, holders[0]) {
				t.Fatalf("%d of %d hosts hold the identity; want 1, on the original hardware if any has it", len(holders), len(all))
			}

			epoch := holders[0].Status().Epoch
			time.Sleep(time.Minute)
			c.net.WaitFor(10*time.Second, "the winner to answer", c.reaches(holders[0]))
			if now := holders[0].Status().Epoch; now != epoch {
				t.Errorf("the winner went from epoch %d to %d, so the clones are still competing", epoch, now)
			}
		})
	}
}

// A restarted host rejoins without delay, unless its previous process may still be running at a different address.
func TestStartWaitsOnlyForAProcessThatMayRun(t *testing.T) {
	const quick, asked = 500 * time.Millisecond, 2 * time.Second
	// If wireguard-go creates an initiation just while it handles the peer's, it fails to respond. Its own is then sent
	// after the tunnel's initiateAfter. That happens in about one start of a thousand.
	const secondHandshake = 2 * time.Second
	for _, row := range []struct {
		what                   string
		crash, restored, moved bool
		off, limit             time.Duration
	}{
		{what: "restart", limit: quick},
		{what: "restart at another address", moved: true, limit: quick},
		{what: "crash", crash: true, limit: quick},
		{what: "restored disk", crash: true, restored: true, limit: quick},
		{what: "restored disk on another machine", crash: true, restored: true, moved: true, off: 2 * time.Minute, limit: quick},
		{what: "crash, and at once another address", crash: true, moved: true, limit: asked},
	} {
		for name, router := range routers {
			if !scope.HasCase(t, router == meshtest.NoNAT) {
				continue
			}

			t.Run(row.what+", "+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := newCloneFixture(t, newNetwork(t, lan), router)
					o := c.options
					o.StateDir, o.Addr = c.disk(), c.shed.Addr
					for range 2 {
						c.shed.Stop()
						c.shed = c.serve(c.shed.Restart())
						c.net.WaitFor(5*time.Second, "the machine to answer", c.reaches(c.shed))
					}

					time.Sleep(5 * time.Second)
					if row.crash {
						c.shed.Crash()
					}
					c.shed.Stop()
					if !row.restored {
						o.StateDir = c.shed.Dir
					}
					if row.moved {
						o.Addr = netip.AddrPort{}
					}
					time.Sleep(row.off)

					again := c.net.Start("shed", o)
					took := c.net.WaitFor(row.limit, "the machine to be admitted", func() bool {
						m, _ := c.cloud.Member(again)
						return m.Epoch > 3
					})
					t.Logf("admitted after %v", took)

					c.net.WaitFor(secondHandshake+quick, "the machine to be a member", func() bool {
						return c.cloud.State(again) == mesh.Alive && again.State(c.cloud) == mesh.Alive
					})
				})
			})
		}
	}
}

func TestStartWaitsOnlyForAProcessThatMayRunAtFullSize(t *testing.T) {
	TestStartWaitsOnlyForAProcessThatMayRun(t)
}
