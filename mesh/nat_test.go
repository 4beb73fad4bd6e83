package mesh_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/tests/scope"
)

// Two members behind each combination of NATs reach each other, through a relay if necessary. They must do so
// again after being idle for longer than the NAT timeout.
func TestNATKinds(t *testing.T) {
	const none, cone, symmetric = meshtest.NoNAT, meshtest.Cone, meshtest.Symmetric
	for _, c := range []struct {
		name string
		a, b meshtest.NATKind
		path string // expected prefix of the path while a session is open
	}{
		{"one behind a cone", none, cone, "direct"},
		{"one behind a symmetric", none, symmetric, "direct"},
		{"both behind cones", cone, cone, "direct"},
		{"a cone and a symmetric", cone, symmetric, "via hub"},
		{"both behind symmetric", symmetric, symmetric, "via hub"},
	} {
		for _, timeout := range []time.Duration{30 * time.Second, 8 * time.Second} {
			forgets := timeout < 25*time.Second // mappings expire between two keepalive probes
			if !scope.HasCase(t, c.a == cone && c.b == cone) {
				continue
			}

			t.Run(fmt.Sprintf("%s, %v", c.name, timeout), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					net := newNetwork(t, lan)
					hub := net.Start("hub", meshtest.Options{Relay: mesh.RelayOn})
					start := func(name string, kind meshtest.NATKind) *meshtest.Node {
						return net.Start(name, meshtest.Options{
							Protocols: []string{"chat/1"}, Join: []*meshtest.Node{hub}, Relay: mesh.RelayOff,
							NAT: meshtest.NAT{Kind: kind, Timeout: timeout},
						})
					}
					a, b := start("a", c.a), start("b", c.b)
					net.WaitFor(10*time.Second, "all to see all alive", allAlive(hub, a, b))

					nodes := []*meshtest.Node{a, b}
					for round, idle := range []time.Duration{0, 6 * time.Minute, 11 * time.Minute} {
						time.Sleep(idle)
						from, to := nodes[round%2], nodes[(round+1)%2]
						first := timeFirstByte(t, from, to)
						t.Logf("idle for %v: first byte %s to %s after %v, %q", idle, from.Name, to.Name, first, path(from, to))
						bound := time.Second
						if forgets {
							// Gossip restores the mapping every 5 s. By then the first dial may have timed out,
							// and has to be retried.
							bound = 20 * time.Second
						}
						if first > bound {
							t.Errorf("after being idle for %v, the first byte took %v, want at most %v", idle, first, bound)
						}
					}

					settled := func() bool {
						if forgets && path(a, b) == "via hub" && path(b, a) == "via hub" {
							return true // hole punching needs simultaneous probes, but each side probes only once a minute
						}
						return strings.HasPrefix(path(a, b), c.path) && strings.HasPrefix(path(b, a), c.path)
					}
					// The interval between attempts to find a direct path grows to a minute.
					pump(t, a, b, func() { net.WaitFor(90*time.Second, "path "+c.path, settled) })
					if !settled() {
						t.Errorf("the paths are %q and %q, want %q", path(a, b), path(b, a), c.path)
					}
				})
			})
		}
	}
}

func TestNATKindsAtFullSize(t *testing.T) { TestNATKinds(t) }

// A member behind a NAT keeps its mapping to a relay alive, so that others can reach it through that relay. In a
// large mesh, gossip between any two members is too infrequent to do that.
func TestNATIsKeptOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, lan)
		o := meshtest.Options{Protocols: []string{"chat/1"}, Relay: mesh.RelayOn}
		hub := net.Start("hub", o)
		o.Join, o.Relay = []*meshtest.Node{hub}, mesh.RelayOff
		all := []*meshtest.Node{hub}
		members, callers := 4, 1
		if scope.IsFullSize(t) {
			members, callers = 12, 3
		}
		for i := range members {
			all = append(all, net.Start(fmt.Sprintf("m%d", i), o))
		}

		o.NAT = meshtest.NAT{Kind: meshtest.Symmetric, Timeout: 30 * time.Second}
		edge := net.Start("edge", o)
		until(t, time.Minute, "one membership", func() string { return disagreement(append(all, edge)) })

		for _, n := range all[1 : 1+callers] {
			time.Sleep(5 * time.Minute)
			first := timeFirstByte(t, n, edge)
			t.Logf("%s to the edge: first byte after %v, %q", n.Name, first, path(n, edge))
			if first > time.Second {
				t.Errorf("the first byte took %v, want at most 1s", first)
			}
		}

		// For comparison, a member without a NAT sends only when it has gossip for the hub.
		kept, other := edge.Silence(hub), all[1].Silence(hub)
		t.Logf("the edge was silent to the hub for %v, a member without a router for %v", kept, other)
		if kept > 27*time.Second {
			t.Errorf("the edge sent nothing to the hub for %v, want a probe every 25s", kept)
		}
	})
}

func TestNATIsKeptOpenAtFullSize(t *testing.T) { TestNATIsKeptOpen(t) }
