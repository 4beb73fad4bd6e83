package mesh_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/internal/tunnel"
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

// A NAT forgets the flow to one relay, so the path through it fails in one direction. The member's gossip still
// arrives, and must not delay the change to a different relay.
func TestDialOnOneWayPath(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, lan)
		o := meshtest.Options{Protocols: []string{"chat/1"}, Relay: mesh.RelayOn, PassThrough: true}
		r1 := net.Start("r1", o)
		o.Join = []*meshtest.Node{r1}
		r2 := net.Start("r2", o)
		o.Join, o.Relay, o.NAT = []*meshtest.Node{r1, r2}, mesh.RelayOff, meshtest.NAT{Kind: meshtest.Symmetric}
		a, b := net.Start("a", o), net.Start("b", o)
		until(t, time.Minute, "one membership", func() string { return disagreement([]*meshtest.Node{r1, r2, a, b}) })

		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go func() {
			for ctx.Err() == nil {
				_ = b.Contact(a.Self())
				time.Sleep(100 * time.Millisecond)
			}
		}()
		time.Sleep(15 * time.Second)

		otherRelay := map[string]*meshtest.Node{"via r1": r2, "via r2": r1}[path(a, b)]
		if otherRelay == nil {
			t.Fatalf("the path is %q, want a relay", path(a, b))
		}
		b.ForgetFlows(otherRelay)

		// All routes are probed after two probe gaps. Then the probe and the QUIC handshake each take a round trip
		// through the relay, and the byte takes half of one.
		const probeGap = tunnel.AnswerWithin
		roundTrip := 4 * lan.Delay
		if first, want := timeFirstByte(t, a, b), 2*probeGap+roundTrip*5/2; first > want {
			t.Errorf("the first byte took %v, want at most %v", first, want)
		}
	})
}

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
