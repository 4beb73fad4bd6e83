package peering_test

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/peering"
)

var ours, theirs, other = identity.NodeID{8}, identity.NodeID{9}, identity.NodeID{10}

// The home relays of a member are tried before our relays.
func TestHomeRelaysComeFirst(t *testing.T) {
	w := newWorld(home)
	w.answers = nil
	w.SetRelays(w.now, []identity.NodeID{ours, theirs})
	w.SetHomeRelays(peer, []identity.NodeID{theirs, other, peer})
	w.do(w.Want(w.now, peer))
	at := make(map[identity.NodeID][]time.Duration)
	for start := w.now; w.now < start+400*ms; {
		w.lastRequests = nil
		w.run(ms)
		for _, e := range w.lastRequests {
			at[e.Route.Via] = append(at[e.Route.Via], w.now-start-ms)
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
			w := newWorld(home)
			w.answers, w.heardAlways = nil, true
			w.vias = map[identity.NodeID]time.Duration{ours: c.ours, theirs: c.theirs}
			w.SetRelays(w.now, []identity.NodeID{ours, theirs})
			w.SetHomeRelays(peer, []identity.NodeID{theirs})
			w.do(w.Want(w.now, peer))
			w.run(10 * time.Minute)
			log := []string{fmt.Sprintf("%v up via %s", 100*ms+c.theirs, theirs.Short())}
			w.want(t, log...) // without a session, the path stays on the first relay

			w.do(w.SetInUse(w.now, peer, true))
			used := w.now
			w.run(10 * time.Minute)
			if !c.moves {
				w.want(t, log...)
				return
			}
			if s := w.Status(peer); s.Route.Via != ours || len(w.log) != 2 || s.Since-used > time.Minute+time.Second {
				t.Errorf("the path is %v after %v (events: %q), want one move to the faster relay within 61s", s.Route, s.Since-used, w.log)
			}
		})
	}
}

// Our relay no longer reaches a member, so the member switches to a different one. We keep receiving its data, but
// its probes must still move our path. If both relays work, the path must not move.
func TestMemberOnAnotherRelayIsFollowed(t *testing.T) {
	for name, works := range map[string]bool{"path is dead": false, "path is alive": true} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(home)
			w.answers, w.heardAlways = nil, true
			w.vias = map[identity.NodeID]time.Duration{ours: 50 * ms}
			w.SetRelays(w.now, []identity.NodeID{ours, theirs})
			w.do(w.Want(w.now, peer))
			w.run(10 * time.Second)

			w.vias[theirs] = 45 * ms
			if !works {
				delete(w.vias, ours)
			}
			w.do(w.Request(w.now, peer, peering.Route{Via: theirs}, 99, false))
			asked, before := w.now, w.requests
			w.run(time.Second)

			s := w.Status(peer)
			if !works {
				if s.Route.Via != theirs || s.Since-asked > 650*ms {
					t.Errorf("the path is %v after %v (events: %v), want %v within 650ms", s.Route, s.Since-asked, w.log, theirs.Short())
				}
				return
			}
			if s.Route.Via != ours || len(w.log) != 1 || s.Doubt {
				t.Errorf("path events = %v, suspect = %v; want a healthy path via %v throughout", w.log, s.Doubt, ours.Short())
			} else if w.requests-before > 0 {
				t.Errorf("sent %d probes after the first two, want 0", w.requests-before)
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
		w := newWorld(home)
		w.answers = nil
		w.vias = map[identity.NodeID]time.Duration{ours: 50 * ms}
		w.SetRelays(w.now, []identity.NodeID{ours, theirs})
		w.do(w.Want(w.now, peer))
		w.run(time.Second)
		w.vias = map[identity.NodeID]time.Duration{theirs: 50 * ms}
		w.run(c.idle)
		w.do(w.SetInUse(w.now, peer, true))
		used := w.now
		w.run(time.Second)
		if s := w.Status(peer); s.Route.Via != theirs || s.Since-used > c.bound {
			t.Errorf("after %v: on %v after %v; want the other relay within %v", c.idle, s.Route, s.Since-used, c.bound)
		}
	}
}

// RefreshNAT sends one probe on a direct path that has been idle for a long time, and none on a relay path.
func TestRefreshNAT(t *testing.T) {
	w := newWorld(home)
	w.do(w.Want(w.now, peer))
	w.run(time.Second)
	refresh := func() int {
		before := w.requests
		w.do(w.RefreshNAT(w.now, peer))
		return w.requests - before
	}

	if n := refresh(); n != 0 {
		t.Errorf("sent %d probes on a recently probed path, want 0", n)
	}
	w.run(25 * time.Second)
	if first, second := refresh(), refresh(); first != 1 || second != 0 {
		t.Errorf("two calls sent %d and %d probes, want 1 and 0", first, second)
	}

	relayed := newWorld()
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
	w := newWorld()
	w.vias = map[identity.NodeID]time.Duration{ours: 20 * ms, theirs: 22 * ms}
	w.SetCandidates(ours, []netip.AddrPort{home})
	asked := w.Want(w.now, ours)
	ticked, _ := w.Tick(w.now, w.activity)
	for _, e := range append(asked, ticked...) {
		if e.Kind == peering.SendRequest {
			w.Answer(w.now, ours, e.Route, e.Token) // the relay responds only to this first round
		}
	}

	w.SetRelays(w.now, []identity.NodeID{ours, theirs})
	w.SetPace(peer, peering.Resting)
	w.do(w.SetInUse(w.now, peer, true))
	w.run(2300 * ms) // between two comparisons of the relays
	if w.Status(peer).Route.Via != ours || w.Status(ours).Route.IsZero() {
		t.Fatalf("the paths to the member and the relay are %v and %v, want both up and the first via the relay", w.Status(peer).Route, w.Status(ours).Route)
	}

	delete(w.vias, ours)
	w.sent = w.now
	w.Unanswered(peer, w.now)
	w.run(300 * ms)
	w.heardAlways = true
	if w.run(300 * ms); w.Status(peer).Route.Via != theirs {
		t.Errorf("the path is %v, want the other relay (events: %q)", w.Status(peer).Route, w.log)
	}
}
