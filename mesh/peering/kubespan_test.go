package peering_test

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/peering"
)

var (
	ula  = netip.MustParseAddrPort("[fd7f:175a:b97c:5602::7]:51821")
	ula2 = netip.MustParseAddrPort("[fd7f:175a:b97c:5602::8]:51821")
)

// spanned returns a world with an open session on a KubeSpan path.
func spanned(t *testing.T) *world {
	t.Helper()
	w := newWorld(home)
	w.answers[ula] = true
	w.do(w.SetKubeSpan(w.now, peer, []netip.AddrPort{ula}))
	w.do(w.Want(w.now, peer))
	w.do(w.SetInUse(w.now, peer, true))
	w.heardAlways = true
	w.run(time.Second)
	if w.path.Remote != ula || !w.path.KubeSpan || len(w.log) > 2 {
		t.Fatalf("the path is %v after the events %v, want KubeSpan", w.path, w.log)
	}
	w.log = nil
	return w
}

// die makes KubeSpan drop all packets, and advances the time by d.
func (w *world) die(d time.Duration) {
	w.answers[ula], w.heardAlways = false, false
	w.run(d)
	w.heardAlways = true
}

func TestKubeSpanIsPreferredToDirect(t *testing.T) {
	w := newWorld(home)
	w.do(w.Want(w.now, peer))
	w.run(time.Second)
	w.answers[ula] = true
	w.do(w.SetKubeSpan(w.now, peer, []netip.AddrPort{ula}))
	w.run(time.Second)
	w.want(t, "20ms up 192.0.2.1:51821", "1.02s moved "+ula.String())
}

func TestKubeSpanIsPreferredToRelay(t *testing.T) {
	w := newWorld()
	relay := identity.NodeID{9}
	w.do(w.SetRelays(w.now, []identity.NodeID{relay}))
	w.do(w.Want(w.now, peer))
	w.run(200 * ms)
	w.answers[ula] = true
	w.vias = map[identity.NodeID]time.Duration{relay: w.rtt}
	w.run(2 * time.Second)
	if !w.path.IsRelay() {
		t.Fatalf("the path is %v, want the relay", w.path)
	}
	w.do(w.SetKubeSpan(w.now, peer, []netip.AddrPort{ula}))
	w.run(100 * ms)
	if !w.path.KubeSpan {
		t.Errorf("the path is %v, want KubeSpan", w.path)
	}
}

func TestDeadKubeSpanIsLeftWithinASecond(t *testing.T) {
	w := spanned(t)
	died := w.now
	w.die(time.Second)
	if w.path.Remote != home || len(w.log) != 1 {
		t.Fatalf("%v after KubeSpan failed, the path events are %v, want one move to %v", w.now-died, w.log, home)
	}
	w.run(30 * time.Second)
	if len(w.log) != 1 {
		t.Errorf("path events = %v, want no further change", w.log)
	}
}

func TestLostProbeDoesNotDelayTheMoveToARelay(t *testing.T) {
	w := spanned(t)
	relay := identity.NodeID{9}
	w.do(w.SetRelays(w.now, []identity.NodeID{relay}))
	w.answers[home], w.vias = false, map[identity.NodeID]time.Duration{relay: w.rtt}
	w.die(510 * ms)
	w.pending = w.pending[1:] // drop the first response through the relay
	w.die(w.rtt)
	if !w.path.IsRelay() {
		t.Errorf("the path is %v, want the relay", w.path)
	}
}

func TestKubeSpanThatIsGoneIsLeftAtOnce(t *testing.T) {
	w := spanned(t)
	w.do(w.SetKubeSpan(w.now, peer, nil))
	w.run(21 * ms)
	if w.path.Remote != home {
		t.Errorf("the path is %v, want %v (events: %v)", w.path, home, w.log)
	}
	w.run(time.Minute)
	if len(w.log) != 2 {
		t.Errorf("paths: %v; want down, up", w.log)
	}

	// The member returns to KubeSpan with a different address.
	w.answers[ula2] = true
	w.do(w.SetKubeSpan(w.now, peer, []netip.AddrPort{ula2}))
	w.run(5 * time.Second)
	if w.path.Remote != ula2 {
		t.Errorf("the path is %v, want %v (events: %v)", w.path, ula2, w.log)
	}
}

func TestKubeSpanHasToBeSteadyBeforeItIsUsedAgain(t *testing.T) {
	w := spanned(t)
	w.die(20 * time.Second)
	w.log = nil
	w.answers[ula] = true
	before := w.requests
	var first time.Duration
	for w.path.Remote != ula && len(w.log) == 0 {
		w.run(ms)
		if first == 0 && w.requests > before {
			first = w.now
		}
		if w.now-first > time.Minute && first > 0 {
			t.Fatal("the path did not return to KubeSpan within a minute")
		}
	}
	if took := w.now - first; took < 2*time.Second || took > 3*time.Second {
		t.Errorf("the path returned %v after the first successful probe, want 2s to 3s for three probes", took)
	}
}

// A KubeSpan that keeps flapping, eight seconds up and two down, is soon avoided.
func TestKubeSpanThatFlaps(t *testing.T) {
	w := spanned(t)
	for range 60 {
		w.answers[ula] = true
		w.run(8 * time.Second)
		if w.path.Remote == ula {
			w.die(2 * time.Second)
		} else {
			w.answers[ula] = false
			w.run(2 * time.Second)
		}
		if w.path.IsZero() {
			t.Fatal("the member has no path while KubeSpan flaps")
		}
	}
	if n := len(w.log); n > 6 {
		t.Errorf("%d path changes in ten minutes, want at most 6: %s", n, strings.Join(w.log, ", "))
	}
}

func TestRestartIsNoDeathOfTheKubeSpan(t *testing.T) {
	w := spanned(t)
	w.do(w.Reset(w.now, peer))
	w.do(w.Want(w.now, peer))
	w.run(100 * ms)
	if w.path.Remote != ula {
		t.Errorf("the path is %v after the events %v, want KubeSpan", w.path, w.log)
	}
}

// Two members that are both waiting for KubeSpan to stabilise must not trigger each other's probes in a loop.
func TestRequestsByAKubeSpanThatIsNotSteady(t *testing.T) {
	w := spanned(t)
	w.die(time.Second)
	back := 0
	for i := range 100 {
		for _, e := range w.Request(w.now, peer, peering.Route{Remote: ula, KubeSpan: true}, uint64(i), false) {
			if e.Kind == peering.SendRequest {
				back++
			}
		}
		w.now += 5 * ms
	}
	if back != 1 {
		t.Errorf("sent %d probes in return within 500ms, want 1", back)
	}
}

// ProbeBack is rate-limited, whether or not its probes get a response.
func TestProbeBackIsLimited(t *testing.T) {
	for _, answered := range []bool{false, true} {
		w := spanned(t)
		w.answers[ula] = answered
		before := w.requests
		for range 100 {
			w.do(w.ProbeBack(w.now, peer, w.path))
			w.run(10 * ms)
		}
		if n := w.requests - before; n != 5 {
			t.Errorf("answered %v: %d probes in a second, want 5", answered, n)
		}
	}
}

func TestProbeBackWaitsForAProbeUnderWay(t *testing.T) {
	w := spanned(t)
	w.do(w.ProbeOnce(w.now, peer))
	if effects := w.ProbeBack(w.now, peer, w.path); len(effects) > 0 {
		t.Errorf("ProbeBack = %+v, want no effects while a probe is in flight", effects)
	}
}

// New endpoints in a member's record do not replace its KubeSpan address.
func TestSetCandidatesKeepsTheKubeSpan(t *testing.T) {
	w := spanned(t)
	w.SetCandidates(peer, []netip.AddrPort{away})
	w.run(time.Second)
	if w.path.Remote != ula || len(w.log) != 0 {
		t.Errorf("the path is %v after the events %v, want KubeSpan and no events", w.path, w.log)
	}
	routes := 0
	w.do(w.Reset(w.now, peer))
	for _, r := range w.Routes(peer) {
		if r.KubeSpan {
			routes++
		}
	}
	if routes != 1 {
		t.Errorf("%d candidates in the KubeSpan, want 1", routes)
	}
}

// The first probe on a path gets a slow response, as can happen during start-up. That must not inflate the timeout
// of later probes.
func TestSlowFirstAnswer(t *testing.T) {
	w := newWorld(home)
	w.rtt = 2 * time.Second
	w.answers[ula] = true
	w.do(w.SetKubeSpan(w.now, peer, []netip.AddrPort{ula}))
	w.do(w.Want(w.now, peer))
	w.run(5 * time.Second)

	w.rtt = 20 * ms
	w.do(w.SetInUse(w.now, peer, true))
	w.heardAlways = true
	w.run(time.Second)
	if w.path.Remote != ula {
		t.Fatalf("the path is %v, want KubeSpan", w.path)
	}

	w.die(time.Second)
	if w.path.Remote != home {
		t.Errorf("a second after KubeSpan failed, the path is %v, want %v (events: %v)", w.path, home, w.log)
	}
}
