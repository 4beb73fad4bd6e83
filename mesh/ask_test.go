package mesh_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/tests/scope"
)

// ask probes the given nodes. It returns those that did not respond, and how long the call took.
func ask(from *meshtest.Node, nodes ...*meshtest.Node) ([]identity.NodeID, time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), 900*time.Millisecond)
	defer cancel()
	start := time.Now()
	return from.Ask(ctx, ids(nodes...)), time.Since(start)
}

func ids(nodes ...*meshtest.Node) (all []identity.NodeID) {
	for _, n := range nodes {
		all = append(all, n.Self())
	}
	return all
}

// Ask detects a crashed member while gossip still lists it as alive, and never reports a live member. This must
// hold behind each kind of NAT, after any idle time, and with or without an open session.
func TestAsk(t *testing.T) {
	for _, kind := range []meshtest.NATKind{meshtest.NoNAT, meshtest.Cone, meshtest.Symmetric} {
		for _, inUse := range []bool{false, true} {
			if !scope.HasCase(t, kind == meshtest.Symmetric && inUse) {
				continue
			}

			t.Run(fmt.Sprintf("router %d, in use %v", kind, inUse), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					net := newNetwork(t, lan)
					hub := net.Start("hub", meshtest.Options{Relay: mesh.RelayOn})
					start := func(name string) *meshtest.Node {
						return net.Start(name, meshtest.Options{
							Protocols: []string{"chat/1"}, Join: []*meshtest.Node{hub}, Relay: mesh.RelayOff,
							NAT: meshtest.NAT{Kind: kind, Timeout: 30 * time.Second},
						})
					}
					a, b := start("a"), start("b")
					net.WaitFor(10*time.Second, "all to see all alive", allAlive(hub, a, b))

					session := func() {}
					if inUse {
						timeFirstByte(t, a, b)
						conn, err := a.Dial(t.Context(), b.Self(), "chat/1")
						if err != nil {
							t.Fatal(err)
						}
						session = func() { conn.Close() }
					}

					for _, idle := range []time.Duration{0, time.Second, 6 * time.Minute, 11 * time.Minute} {
						time.Sleep(idle)
						silent, took := ask(a, hub, b)
						t.Logf("idle for %v: all answered after %v", idle, took)
						if len(silent) > 0 {
							t.Errorf("after being idle for %v, these members did not respond: %v", idle, silent)
						}
					}

					session()
					if _, took := ask(a, hub, b); kind == meshtest.NoNAT && took > 25*time.Millisecond {
						t.Errorf("members on the same LAN responded after %v, want at most 25ms", took)
					}

					b.Crash()
					time.Sleep(50 * time.Millisecond) // a datagram that is still in flight would count as a response
					silent, took := ask(a, hub, b)
					if !slices.Equal(silent, []identity.NodeID{b.Self()}) || took > time.Second || a.State(b) != mesh.Alive {
						t.Errorf("after b crashed, Ask returned %v in %v and b is %v in gossip; want only b, within 1s, while it is still alive", silent, took, a.State(b))
					}
				})
			})
		}
	}
}

func TestAskAtFullSize(t *testing.T) { TestAsk(t) }
