package peering_test

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/peering"
)

var (
	ula  = netip.MustParseAddrPort("[fd7f:175a:b97c:5602::7]:51821")
	ula2 = netip.MustParseAddrPort("[fd7f:175a:b97c:5602::8]:51821")
)

// newKubeSpanFixture returns a fixture with an open session on a KubeSpan path.
func newKubeSpanFixture(t *testing.T) *fixture {
	t.Helper()
	f := newFixture(home)
	f.answers[ula] = true
	f.do(f.SetKubeSpan(f.now, peer, []netip.AddrPort{ula}))
	f.do(f.Want(f.now, peer))
	f.do(f.SetInUse(f.now, peer, true))
	f.heardAlways = true
	f.run(time.Second)
	if f.path.Remote != ula || !f.path.KubeSpan || len(f.log) > 2 {
		t.Fatalf("the path is %v after the events %v, want KubeSpan", f.path, f.log)
	}
	f.log = nil
	return f
}

// failKubeSpan makes KubeSpan drop all packets, and advances the time by d.
func (f *fixture) failKubeSpan(d time.Duration) {
	f.answers[ula], f.heardAlways = false, false
	f.run(d)
	f.heardAlways = true
}

func TestKubeSpanIsPreferredToDirect(t *testing.T) {
	f := newFixture(home)
	f.do(f.Want(f.now, peer))
	f.run(time.Second)
	f.answers[ula] = true
	f.do(f.SetKubeSpan(f.now, peer, []netip.AddrPort{ula}))
	f.run(time.Second)
	f.want(t, "20ms up 192.0.2.1:51821", "1.02s moved "+ula.String())
}

func TestKubeSpanIsPreferredToRelay(t *testing.T) {
	f := newFixture()
	relay := identity.NodeID{9}
	f.do(f.SetRelays(f.now, []identity.NodeID{relay}))
	f.do(f.Want(f.now, peer))
	f.run(200 * ms)
	f.answers[ula] = true
	f.vias = map[identity.NodeID]time.Duration{relay: f.rtt}
	f.run(2 * time.Second)
	if !f.path.IsRelay() {
		t.Fatalf("the path is %v, want the relay", f.path)
	}
	f.do(f.SetKubeSpan(f.now, peer, []netip.AddrPort{ula}))
	f.run(100 * ms)
	if !f.path.KubeSpan {
		t.Errorf("the path is %v, want KubeSpan", f.path)
	}
}

func TestDeadKubeSpanIsLeftWithinASecond(t *testing.T) {
	f := newKubeSpanFixture(t)
	died := f.now
	f.failKubeSpan(time.Second)
	if f.path.Remote != home || len(f.log) != 1 {
		t.Fatalf("%v after KubeSpan failed, the path events are %v, want one move to %v", f.now-died, f.log, home)
	}
	f.run(30 * time.Second)
	if len(f.log) != 1 {
		t.Errorf("path events = %v, want no further change", f.log)
	}
}

func TestLostProbeDoesNotDelayTheMoveToARelay(t *testing.T) {
	f := newKubeSpanFixture(t)
	relay := identity.NodeID{9}
	f.do(f.SetRelays(f.now, []identity.NodeID{relay}))
	f.answers[home], f.vias = false, map[identity.NodeID]time.Duration{relay: f.rtt}
	f.failKubeSpan(510 * ms)
	f.pending = f.pending[1:] // drop the first response through the relay
	f.failKubeSpan(f.rtt)
	if !f.path.IsRelay() {
		t.Errorf("the path is %v, want the relay", f.path)
	}
}

func TestKubeSpanThatIsGoneIsLeftAtOnce(t *testing.T) {
	f := newKubeSpanFixture(t)
	f.do(f.SetKubeSpan(f.now, peer, nil))
	f.run(21 * ms)
	if f.path.Remote != home {
		t.Errorf("the path is %v, want %v (events: %v)", f.path, home, f.log)
	}
	f.run(time.Minute)
	if len(f.log) != 2 {
		t.Errorf("paths: %v; want down, up", f.log)
	}

	// The member returns to KubeSpan with a different address.
	f.answers[ula2] = true
	f.do(f.SetKubeSpan(f.now, peer, []netip.AddrPort{ula2}))
	f.run(5 * time.Second)
	if f.path.Remote != ula2 {
		t.Errorf("the path is %v, want %v (events: %v)", f.path, ula2, f.log)
	}
}

func TestKubeSpanHasToBeSteadyBeforeItIsUsedAgain(t *testing.T) {
	f := newKubeSpanFixture(t)
	f.failKubeSpan(20 * time.Second)
	f.log = nil
	f.answers[ula] = true
	before := f.requests
	var first time.Duration
	for f.path.Remote != ula && len(f.log) == 0 {
		f.run(ms)
		if first == 0 && f.requests > before {
			first = f.now
		}
		if f.now-first > time.Minute && first > 0 {
			t.Fatal("the path did not return to KubeSpan within a minute")
		}
	}
	if took := f.now - first; took < 2*time.Second || took > 3*time.Second {
		t.Errorf("the path returned %v after the first successful probe, want 2s to 3s for three probes", took)
	}
}

// A KubeSpan that keeps flapping, eight seconds up and two down, is soon avoided.
func TestKubeSpanThatFlaps(t *testing.T) {
	f := newKubeSpanFixture(t)
	for range 60 {
		f.answers[ula] = true
		f.run(8 * time.Second)
		if f.path.Remote == ula {
			f.failKubeSpan(2 * time.Second)
		} else {
			f.answers[ula] = false
			f.run(2 * time.Second)
		}
		if f.path.IsZero() {
			t.Fatal("the member has no path while KubeSpan flaps")
		}
	}
	if n := len(f.log); n > 6 {
		t.Errorf("%d path changes in ten minutes, want at most 6: %s", n, strings.Join(f.log, ", "))
	}
}

func TestRestartDoesNotCountAsKubeSpanFailure(t *testing.T) {
	f := newKubeSpanFixture(t)
	f.do(f.Reset(f.now, peer))
	f.do(f.Want(f.now, peer))
	f.run(100 * ms)
	if f.path.Remote != ula {
		t.Errorf("the path is %v after the events %v, want KubeSpan", f.path, f.log)
	}
}

// Two members that are both waiting for KubeSpan to stabilise must not trigger each other's probes in a loop.
func TestRequestsByAKubeSpanThatIsNotSteady(t *testing.T) {
	f := newKubeSpanFixture(t)
	f.failKubeSpan(time.Second)
	back := 0
	for i := range 100 {
		for _, e := range f.Request(f.now, peer, peering.Route{Remote: ula, KubeSpan: true}, uint64(i), false) {
			if e.Kind == peering.SendRequest {
				back++
			}
		}
		f.now += 5 * ms
	}
	if back != 1 {
		t.Errorf("sent %d probes in return within 500ms, want 1", back)
	}
}

// ProbeBack is rate-limited, whether or not its probes get a response.
func TestProbeBackIsLimited(t *testing.T) {
	for _, answered := range []bool{false, true} {
		f := newKubeSpanFixture(t)
		f.answers[ula] = answered
		before := f.requests
		for range 100 {
			f.do(f.ProbeBack(f.now, peer, f.path))
			f.run(10 * ms)
		}
		if n := f.requests - before; n != 5 {
			t.Errorf("answered %v: %d probes in a second, want 5", answered, n)
		}
	}
}

func TestProbeBackWaitsForAProbeUnderWay(t *testing.T) {
	f := newKubeSpanFixture(t)
	f.do(f.ProbeOnce(f.now, peer))
	if effects := f.ProbeBack(f.now, peer, f.path); len(effects) > 0 {
		t.Errorf("ProbeBack = %+v, want no effects while a probe is in flight", effects)
	}
}

// New endpoints in a member's record do not replace its KubeSpan address.
func TestSetCandidatesKeepsTheKubeSpan(t *testing.T) {
	f := newKubeSpanFixture(t)
	f.SetCandidates(peer, []netip.AddrPort{away})
	f.run(time.Second)
	if f.path.Remote != ula || len(f.log) != 0 {
		t.Errorf("the path is %v after the events %v, want KubeSpan and no events", f.path, f.log)
	}
	routes := 0
	f.do(f.Reset(f.now, peer))
	for _, r := range f.Routes(peer) {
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
	f := newFixture(home)
	f.rtt = 2 * time.Second
	f.answers[ula] = true
	f.do(f.SetKubeSpan(f.now, peer, []netip.AddrPort{ula}))
	f.do(f.Want(f.now, peer))
	f.run(5 * time.Second)

	f.rtt = 20 * ms
	f.do(f.SetInUse(f.now, peer, true))
	f.heardAlways = true
	f.run(time.Second)
	if f.path.Remote != ula {
		t.Fatalf("the path is %v, want KubeSpan", f.path)
	}

	f.failKubeSpan(time.Second)
	if f.path.Remote != home {
		t.Errorf("a second after KubeSpan failed, the path is %v, want %v (events: %v)", f.path, home, f.log)
	}
}
