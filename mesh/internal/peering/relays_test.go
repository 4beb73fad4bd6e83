package peering_test

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/peering"
)

var ours, theirs, other = identity.NodeID{8}, identity.NodeID{9}, identity.NodeID{10}

// The home relays of a member are tried before our relays.
func TestHomeRelaysComeFirst(t *testing.T) {
	f := newFixture(home)
	f.answers = nil
	f.SetRelays(f.now, []identity.NodeID{ours, theirs})
	f.SetHomeRelays(peer, []identity.NodeID{theirs, other, peer})
	f.do(f.Want(f.now, peer))
	at := make(map[identity.NodeID][]time.Duration)
	for start := f.now; f.now < start+400*ms; {
		f.lastRequests = nil
		f.run(ms)
		for _, e := range f.lastRequests {
			at[e.Route.Via] = append(at[e.Route.Via], f.now-start-ms)
		}
	}
	const want = "map[other:[100ms 300ms] ours:[300ms] peer:[] theirs:[100ms 300ms]]"
	if got := fmt.Sprint(map[string][]time.Duration{"ours": at[ours], "theirs": at[theirs], "other": at[other], "peer": at[peer]}); got != want {
		t.Errorf("relays asked at %s, want %s", got, want)
	}
}

// While a session is open, the path moves to a relay that is significantly faster, and stays there.
func TestFasterRelayIsTaken(t *testing.T) {
	for _, c := range []struct {
		name         string
		ours, theirs time.Duration
		moves        bool
	}{{"much", 40 * ms, 100 * ms, true}, {"little", 90 * ms, 100 * ms, false}, {"short ways", 2 * ms, 6 * ms, false}} {
		t.Run(c.name, func(t *testing.T) {
			f := newFixture(home)
			f.answers, f.heardAlways = nil, true
			f.vias = map[identity.NodeID]time.Duration{ours: c.ours, theirs: c.theirs}
			f.SetRelays(f.now, []identity.NodeID{ours, theirs})
			f.SetHomeRelays(peer, []identity.NodeID{theirs})
			f.do(f.Want(f.now, peer))
			f.run(10 * time.Minute)
			log := []string{fmt.Sprintf("%v up via %s", 100*ms+c.theirs, theirs.Short())}
			f.want(t, log...) // without a session, the path stays on the first relay

			f.do(f.SetInUse(f.now, peer, true))
			used := f.now
			f.run(10 * time.Minute)
			if !c.moves {
				f.want(t, log...)
				return
			}
			if s := f.Status(peer); s.Route.Via != ours || len(f.log) != 2 || s.Since-used > time.Minute+time.Second {
				t.Errorf("the path is %v after %v (events: %q), want one move to the faster relay within 61s", s.Route, s.Since-used, f.log)
			}
		})
	}
}

// Our relay no longer reaches a member, so the member switches to a different one. We keep receiving its data, but
// its probes must still move our path. If both relays work, the path must not move.
func TestMemberOnAnotherRelayIsFollowed(t *testing.T) {
	for name, works := range map[string]bool{"path is dead": false, "path is alive": true} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(home)
			f.answers, f.heardAlways = nil, true
			f.vias = map[identity.NodeID]time.Duration{ours: 50 * ms}
			f.SetRelays(f.now, []identity.NodeID{ours, theirs})
			f.do(f.Want(f.now, peer))
			f.run(10 * time.Second)

			f.vias[theirs] = 45 * ms
			if !works {
				delete(f.vias, ours)
			}
			f.do(f.Request(f.now, peer, peering.Route{Via: theirs}, 99, false))
			asked, before := f.now, f.requests
			f.run(time.Second)

			s := f.Status(peer)
			if !works {
				if s.Route.Via != theirs || s.Since-asked > 650*ms {
					t.Errorf("the path is %v after %v (events: %v), want %v within 650ms", s.Route, s.Since-asked, f.log, theirs.Short())
				}
				return
			}
			if s.Route.Via != ours || len(f.log) != 1 || s.Doubt {
				t.Errorf("path events = %v, suspect = %v; want a healthy path via %v throughout", f.log, s.Doubt, ours.Short())
			} else if f.requests-before > 0 {
				t.Errorf("sent %d probes after the first two, want 0", f.requests-before)
			}
		})
	}
}

// When a relay path is used again after a long idle time, its NAT mappings may have expired. All other routes are
// therefore probed at the same time.
func TestStaleRelayIsRaced(t *testing.T) {
	for _, c := range []struct {
		idle, bound time.Duration
	}{{10 * time.Second, 400 * ms}, {time.Minute, 60 * ms}} {
		f := newFixture(home)
		f.answers = nil
		f.vias = map[identity.NodeID]time.Duration{ours: 50 * ms}
		f.SetRelays(f.now, []identity.NodeID{ours, theirs})
		f.do(f.Want(f.now, peer))
		f.run(time.Second)
		f.vias = map[identity.NodeID]time.Duration{theirs: 50 * ms}
		f.run(c.idle)
		f.do(f.SetInUse(f.now, peer, true))
		used := f.now
		f.run(time.Second)
		if s := f.Status(peer); s.Route.Via != theirs || s.Since-used > c.bound {
			t.Errorf("after %v: on %v after %v; want the other relay within %v", c.idle, s.Route, s.Since-used, c.bound)
		}
	}
}

// RefreshNAT sends one probe on a direct path that has been idle for a long time, and none on a relay path.
func TestRefreshNAT(t *testing.T) {
	f := newFixture(home)
	f.do(f.Want(f.now, peer))
	f.run(time.Second)
	refresh := func() int {
		before := f.requests
		f.do(f.RefreshNAT(f.now, peer))
		return f.requests - before
	}

	if n := refresh(); n != 0 {
		t.Errorf("sent %d probes on a recently probed path, want 0", n)
	}
	f.run(25 * time.Second)
	if first, second := refresh(), refresh(); first != 1 || second != 0 {
		t.Errorf("two calls sent %d and %d probes, want 1 and 0", first, second)
	}

	relayed := newFixture()
	relayed.vias = map[identity.NodeID]time.Duration{ours: 50 * ms}
	relayed.SetRelays(relayed.now, []identity.NodeID{ours})
	relayed.do(relayed.Want(relayed.now, peer))
	relayed.run(time.Minute)
	if s := relayed.Status(peer); s.Route.Via != ours || relayed.RefreshNAT(relayed.now, peer) != nil {
		t.Errorf("the path is %v; want the relay, and no probe from RefreshNAT", s.Route)
	}
	var _ []peering.Effect = relayed.RefreshNAT(relayed.now, other) // must not panic for an unknown member
}

// Our relay fails while the member's data keeps arriving through a different one. That data must not keep us on
// the dead relay.
func TestDeadRelayIsLeftThoughTheMemberIsHeard(t *testing.T) {
	f := newFixture()
	f.vias = map[identity.NodeID]time.Duration{ours: 20 * ms, theirs: 22 * ms}
	f.SetCandidates(ours, []netip.AddrPort{home})
	asked := f.Want(f.now, ours)
	ticked, _ := f.Tick(f.now, f.activity)
	for _, e := range append(asked, ticked...) {
		if e.Kind == peering.SendRequest {
			f.Answer(f.now, ours, e.Route, e.Token) // the relay responds only to this first round
		}
	}

	f.SetRelays(f.now, []identity.NodeID{ours, theirs})
	f.SetPace(peer, peering.Resting)
	f.do(f.SetInUse(f.now, peer, true))
	f.run(2300 * ms) // between two comparisons of the relays
	if f.Status(peer).Route.Via != ours || f.Status(ours).Route.IsZero() {
		t.Fatalf("the paths to the member and the relay are %v and %v, want both up and the first via the relay", f.Status(peer).Route, f.Status(ours).Route)
	}

	delete(f.vias, ours)
	f.sent = f.now
	f.Unanswered(peer, f.now)
	f.run(300 * ms)
	f.heardAlways = true
	if f.run(300 * ms); f.Status(peer).Route.Via != theirs {
		t.Errorf("the path is %v, want the other relay (events: %q)", f.Status(peer).Route, f.log)
	}
}
