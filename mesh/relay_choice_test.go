package mesh_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/mesh/roster"
	"github.com/serialspan/serialspan/tests/scope"
)

// Two members behind symmetric NATs must reach each other promptly after a long idle time. The mesh has more
// relays than each member keeps a path to, and the NAT blocks all the other relays.
func TestRelaysOfALargeMesh(t *testing.T) {
	overSeeds(t, 1, "first byte", func(t *testing.T, seed uint64) (worst time.Duration) {
		net := meshtest.NewSeeded(t, lan, seed)
		members, relays, rounds := 9, 6, 2
		if scope.IsFullSize(t) {
			members, relays, rounds = 30, 12, 4
		}

		o := meshtest.Options{Protocols: []string{"chat/1"}, Relay: mesh.RelayOn, PassThrough: true}
		all := []*meshtest.Node{net.Start("r0", o)}
		o.Join = all[:1:1]
		for i := 1; i < members; i++ {
			name := fmt.Sprintf("r%d", i)
			if i >= relays {
				name, o.Relay = fmt.Sprintf("m%d", i), mesh.RelayOff
			}
			if i >= members-2 {
				o.NAT = meshtest.NAT{Kind: meshtest.Symmetric, Timeout: 30 * time.Second}
			}
			all = append(all, net.Start(name, o))
		}
		a, b := all[members-2], all[members-1]
		until(t, time.Minute, "one membership", func() string { return disagreement(all) })

		for round := range rounds {
			time.Sleep(75 * time.Second) // the home relays in a record may change once a minute
			if round%2 == 1 {
				a.Crash()
				a = a.Restart()
				until(t, time.Minute, "a and b to know each other", func() string { return disagreement([]*meshtest.Node{a, b}) })
			}

			// In a mesh of hundreds, gossip would be too infrequent to keep the other NAT mappings alive.
			b.ForgetFlows(homeRelays(t, b, all[:relays])...)
			first := timeFirstByte(t, a, b)
			t.Logf("first byte after %v, %q and %q", first, path(a, b), path(b, a))
			worst = max(worst, first)
			a, b = b, a
		}

		if worst > time.Second {
			t.Errorf("the slowest first byte took %v, want at most 1s", worst)
		}
		return worst
	})
}

func TestRelaysOfALargeMeshAtFullSize(t *testing.T) { TestRelaysOfALargeMesh(t) }

// homeRelays returns the home relays in a member's record, and checks that there are MaxHomeRelays of them.
func homeRelays(t *testing.T, n *meshtest.Node, relays []*meshtest.Node) (homeRelays []*meshtest.Node) {
	t.Helper()
	through := n.RecordOf(n.Self()).Record().HomeRelays
	for _, r := range relays {
		if slices.Contains(through, roster.HintOf(r.Self())) {
			homeRelays = append(homeRelays, r)
		}
	}
	if len(homeRelays) < roster.MaxHomeRelays {
		t.Errorf("%s has %d home relays, want %d", n.Name, len(homeRelays), roster.MaxHomeRelays)
	}
	return homeRelays
}
