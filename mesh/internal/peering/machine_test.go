package peering_test

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/peering"
)

const ms = time.Millisecond

var (
	peer = identity.NodeID{7}
	home = netip.MustParseAddrPort("192.0.2.1:51821")
	away = netip.MustParseAddrPort("198.51.100.1:51821")
)

// fixture runs a Machine against one simulated member, and controls which of its addresses respond. Time advances in
// 1 ms steps, and each response takes rtt.
type fixture struct {
	*peering.Machine
	now          time.Duration
	rtt          time.Duration
	answers      map[netip.AddrPort]bool
	vias         map[identity.NodeID]time.Duration // round-trip time through each working relay
	sent, heard  time.Duration
	heardAlways  bool
	pending      []answer
	log          []string
	tokens       uint64
	requests     int
	introduced   []time.Duration
	path         peering.Route
	lastRequests []peering.Effect
}

type answer struct {
	at    time.Duration
	route peering.Route
	token uint64
}

func newFixture(addrs ...netip.AddrPort) *fixture {
	f := &fixture{now: time.Second, rtt: 20 * ms, answers: make(map[netip.AddrPort]bool)}
	f.Machine = peering.New(func() uint64 { f.tokens++; return f.tokens })
	f.SetCandidates(peer, addrs)
	for _, a := range addrs {
		f.answers[a] = true
	}
	return f
}

func (f *fixture) activity(identity.NodeID) (sent, heard time.Duration) { return f.sent, f.heard }

func (f *fixture) do(effects []peering.Effect) {
	for _, e := range effects {
		switch e.Kind {
		case peering.SendRequest:
			f.requests++
			f.lastRequests = append(f.lastRequests, e)
			took, ok := f.vias[e.Route.Via]
			if !e.Route.IsRelay() {
				took, ok = f.rtt, f.answers[e.Route.Remote]
			}
			if ok {
				f.pending = append(f.pending, answer{f.now + took, e.Route, e.Token})
				slices.SortStableFunc(f.pending, func(a, b answer) int { return cmp.Compare(a.at, b.at) })
			}
		case peering.SendJoin:
			f.introduced = append(f.introduced, f.now)
		case peering.PathBack:
			f.log = append(f.log, fmt.Sprintf("%v back", f.now-time.Second))
		case peering.PathUp, peering.PathMoved, peering.PathDown:
			f.path = e.Route
			name := map[peering.EffectKind]string{peering.PathUp: "up", peering.PathMoved: "moved", peering.PathDown: "down"}[e.Kind]
			f.log = append(f.log, fmt.Sprintf("%v %s %s", f.now-time.Second, name, e.Route))
		}
	}
}

func (f *fixture) run(d time.Duration) {
	for end := f.now + d; f.now < end; f.now += ms {
		if f.heardAlways {
			f.heard = f.now
		}
		for len(f.pending) > 0 && f.pending[0].at <= f.now {
			a := f.pending[0]
			f.pending = f.pending[1:]
			f.do(f.Answer(f.now, peer, a.route, a.token))
		}
		effects, _ := f.Tick(f.now, f.activity)
		f.do(effects)
	}
}

func (f *fixture) want(t *testing.T, log ...string) {
	t.Helper()
	if !slices.Equal(f.log, log) {
		t.Errorf("paths:\n  %s\nwant:\n  %s", strings.Join(f.log, "\n  "), strings.Join(log, "\n  "))
	}
}

func TestPathUpAfterOneRoundTrip(t *testing.T) {
	f := newFixture(home)
	f.do(f.Want(f.now, peer))
	f.run(time.Second)
	f.want(t, "20ms up 192.0.2.1:51821")
	if s := f.Status(peer); s.RoundTrip != 20*ms {
		t.Errorf("RoundTrip = %v, want 20ms", s.RoundTrip)
	}
}

func TestSearchSchedule(t *testing.T) {
	f := newFixture(home, away)
	f.answers = nil
	f.do(f.Want(f.now, peer))

	var rounds []time.Duration
	for range 70000 {
		before := f.requests
		f.run(ms)
		if f.requests > before {
			rounds = append(rounds, f.now-ms-time.Second)
		}
	}

	// The call to Want sent the first round of probes. The search for a path ends a minute later.
	want := []time.Duration{100, 300, 700, 1500, 3100, 6300, 12700, 25500, 50500}
	for i := range want {
		want[i] *= ms
	}
	if !slices.Equal(rounds, want) {
		t.Errorf("rounds at %v; want %v", rounds, want)
	}

	// Both candidates get a join handshake with the second round, and then at most one every 2 s.
	if len(f.introduced) < 4 || f.introduced[0]-time.Second != 100*ms || f.introduced[2]-time.Second != 3100*ms {
		t.Errorf("sent joins at %v, want the first with the second round, and then at least 2s apart", f.introduced)
	}

	before := f.requests
	f.do(f.Want(f.now, peer))
	if f.requests != before+2 {
		t.Errorf("a new Want sent %d probes; want one to each candidate", f.requests-before)
	}
}

func TestIdleMemberIsLeftAlone(t *testing.T) {
	f := newFixture(home)
	f.do(f.Want(f.now, peer))
	f.run(time.Second)
	before := f.requests
	f.run(10 * time.Minute)
	if f.requests != before {
		t.Errorf("sent %d probes to an idle member, want 0", f.requests-before)
	}
	if got := f.log; len(got) != 1 {
		t.Errorf("path events = %v, want only the first", got)
	}
}

// A keepalive path, such as the one through our NAT to a home relay, is probed every 25 s while it is idle.
func TestKeepalive(t *testing.T) {
	f := newFixture(home)
	f.do(f.Want(f.now, peer))
	f.run(time.Second)

	f.SetKeepalive([]identity.NodeID{peer})
	before := f.requests
	f.run(10 * time.Minute)
	if n := f.requests - before; n < 23 || n > 25 {
		t.Errorf("%d probes in ten minutes; want one every 25 s", n)
	}
	if len(f.log) != 1 {
		t.Errorf("path events = %v, want only the first", f.log)
	}

	for range 20 {
		f.sent, f.heard = f.now, f.now // simulate traffic in both directions
		f.run(20 * time.Second)
	}
	if n := f.requests - before; n > 25 {
		t.Errorf("sent %d probes in total, want at most 25 since a busy path needs none", n)
	}

	f.SetKeepalive(nil)
	before = f.requests
	f.run(10 * time.Minute)
	if f.requests != before {
		t.Errorf("sent %d probes after the keepalive was turned off, want 0", f.requests-before)
	}
}

// WantDirect, which a relay uses, probes only the member's own addresses and eventually gives up.
func TestWantDirectAsksNoRelays(t *testing.T) {
	f := newFixture(home)
	f.answers = nil
	relay := identity.NodeID{8}
	f.SetRelays(f.now, []identity.NodeID{relay})
	f.do(f.WantDirect(f.now, peer))
	f.run(3 * time.Minute)
	for _, e := range f.lastRequests {
		if e.Route.IsRelay() {
			t.Fatalf("sent a probe on the route %v, want no relays", e.Route)
		}
	}
	if f.requests < 5 || f.requests > 12 || len(f.introduced) != 0 {
		t.Errorf("sent %d probes, and joins at %v; want 5 to 12 probes and no joins", f.requests, f.introduced)
	}

	f.do(f.Want(f.now, peer))
	f.run(time.Second)
	if !slices.ContainsFunc(f.lastRequests, func(e peering.Effect) bool { return e.Route.IsRelay() }) {
		t.Error("no relay was asked after Want")
	}
}

func TestOnlyAnAnswerMakesAPath(t *testing.T) {
	f := newFixture(home)
	f.answers = nil
	f.do(f.Want(f.now, peer))
	route := peering.Route{Remote: home}
	token := f.lastRequests[0].Token
	f.do(f.Answer(f.now, peer, route, token+1000))
	f.do(f.Answer(f.now, identity.NodeID{8}, route, token))
	f.do(f.Request(f.now, peer, peering.Route{Remote: away}, 1, false))
	if len(f.log) != 0 {
		t.Errorf("a wrong token, a wrong member or a request made a path: %v", f.log)
	}
	f.now += 6 * time.Second
	f.do(f.Answer(f.now, peer, route, token))
	if len(f.log) != 0 {
		t.Error("an answer that came far too late made a path")
	}
}

func TestSessionNoticesDeadPathWithinASecondAndReturns(t *testing.T) {
	f := newFixture(home)
	f.do(f.SetInUse(f.now, peer, true))
	f.run(500 * ms)
	f.answers[home] = false
	f.run(5 * time.Second)
	f.answers[home] = true
	f.run(2 * time.Second)
	if len(f.log) != 3 {
		t.Fatalf("paths: %v; want up, down, up", f.log)
	}

	at := func(line string) time.Duration {
		d, err := time.ParseDuration(strings.Fields(line)[0])
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	down, up := at(f.log[1]), at(f.log[2])
	if down < 500*ms || down > 1600*ms {
		t.Errorf("the path went down at %v, want between 500ms and 1.6s", down)
	}
	if up > 6600*ms {
		t.Errorf("the path came back at %v, want by 6.6s since the member returned at 5.5s", up)
	}
}

// During an outage, a device's owner closes the stream but holds the session for a while. The search for a path
// must continue at full speed during that time.
func TestHeldSessionFindsItsPath(t *testing.T) {
	f := newFixture(home)
	f.do(f.SetInUse(f.now, peer, true))
	f.run(500 * ms)
	f.answers[home] = false
	f.run(2 * time.Second)
	f.do(f.SetInUse(f.now, peer, false))
	f.run(10 * time.Second)
	if f.answers[home] = true; !f.path.IsZero() {
		t.Fatalf("paths: %v; want none now", f.log)
	}
	if f.run(150 * ms); f.path.IsZero() {
		t.Errorf("paths: %v; want one 150 ms after the member is back", f.log)
	}
	f.answers[home] = false
	f.run(time.Minute)
	before := f.requests
	if f.run(10 * time.Second); f.requests > before+1 {
		t.Errorf("sent %d probes in 10s to an unused member, want at most 1", f.requests-before)
	}
}

// A path goes silent, but not for long enough to be declared down. PathBack must be emitted once, when it responds
// again.
func TestSilenceThatEnds(t *testing.T) {
	f := newFixture(home)
	f.do(f.SetInUse(f.now, peer, true))
	f.run(500 * ms)
	f.answers[home] = false
	f.run(400 * ms)
	f.answers[home] = true
	f.run(2 * time.Second)
	if len(f.log) != 2 || !strings.HasSuffix(f.log[1], " back") {
		t.Errorf("paths: %v; want up, back", f.log)
	}
}

// This is like TestSilenceThatEnds, but data ends the silence before the next probe is due.
func TestSilenceThatEndsWithData(t *testing.T) {
	f := newFixture(home)
	f.do(f.SetInUse(f.now, peer, true))
	f.run(500 * ms)
	f.answers[home] = false
	f.run(400 * ms)
	f.answers[home], f.heard = true, f.now
	f.run(2 * time.Second)
	if len(f.log) != 2 || !strings.HasSuffix(f.log[1], " back") {
		t.Errorf("paths: %v; want up, back", f.log)
	}
}

func TestOtherCandidateTakesOver(t *testing.T) {
	f := newFixture(home, away)
	f.answers[away] = false
	f.do(f.SetInUse(f.now, peer, true))
	f.run(500 * ms)
	f.answers[home], f.answers[away] = false, true
	f.run(2 * time.Second)
	if f.path.Remote != away || len(f.log) != 2 || !strings.Contains(f.log[1], "moved") {
		t.Errorf("paths: %v; want one move to %v", f.log, away)
	}
}

// A roaming member keeps sending from its new address, so we never stop receiving its data. Its probes from that
// address must still move our path.
func TestRoamingMemberIsFollowed(t *testing.T) {
	f := newFixture(home)
	f.heardAlways = true
	f.do(f.SetInUse(f.now, peer, true))
	f.run(2 * time.Second)
	f.answers[home], f.answers[away] = false, true
	f.do(f.Request(f.now, peer, peering.Route{Remote: away}, 99, false))
	f.run(time.Second)
	if f.path.Remote != away {
		t.Errorf("paths: %v; want a move to %v", f.log, away)
	}
}

// A member with two addresses that both work must not make the path flap.
func TestRequestFromElsewhereDoesNotMoveAGoodPath(t *testing.T) {
	f := newFixture(home, away)
	f.rtt = 10 * ms
	f.answers[away] = false
	f.do(f.Want(f.now, peer))
	f.run(200 * ms)
	f.answers[away] = true
	for range 20 {
		f.do(f.Request(f.now, peer, peering.Route{Remote: away}, 99, false))
		f.run(300 * ms)
	}
	if len(f.log) != 1 || f.path.Remote != home {
		t.Errorf("paths: %v; want %v all the time", f.log, home)
	}
}

func TestRequestIsAnsweredWhereItCameFromAndAskedBack(t *testing.T) {
	f := newFixture()
	effects := f.Request(f.now, peer, peering.Route{Remote: away, Local: home.Addr()}, 42, true)
	kinds := []peering.EffectKind{}
	for _, e := range effects {
		kinds = append(kinds, e.Kind)
		if e.Kind != peering.SendAnswer {
			continue
		}
		if e.Token != 42 || e.Route.Remote != away || e.Route.Local != home.Addr() {
			t.Errorf("response = %+v, want token 42, to %v from %v", e, away, home.Addr())
		}
	}
	if want := []peering.EffectKind{peering.SendAnswer, peering.Initiate, peering.SendRequest, peering.ReplyRoute}; !slices.Equal(kinds, want) {
		t.Errorf("effects %v; want %v", kinds, want)
	}

	// Our own probe gets no response, so the temporary reply route expires after a second.
	f.now += 900 * ms
	if effects, _ := f.Tick(f.now, f.activity); slices.ContainsFunc(effects, isReplyRoute) {
		t.Errorf("after 900ms, the effects are %+v, want no ReplyRoute", effects)
	}
	f.now += 100 * ms
	effects, _ = f.Tick(f.now, f.activity)
	if i := slices.IndexFunc(effects, isReplyRoute); i < 0 || !effects[i].Route.IsZero() {
		t.Errorf("after 1s, the effects are %+v, want a ReplyRoute that clears the route", effects)
	}

	for _, e := range f.Request(f.now, other, peering.Route{Remote: ula, KubeSpan: true}, 43, false) {
		if e.Kind == peering.ReplyRoute {
			t.Errorf("got %+v, want no ReplyRoute through an unverified KubeSpan", e)
		}
	}
}

func isReplyRoute(e peering.Effect) bool { return e.Kind == peering.ReplyRoute }

func TestAnnounceAsksForAHandshake(t *testing.T) {
	f := newFixture(home)
	f.do(f.Want(f.now, peer))
	f.run(100 * ms)
	effects := f.AnnounceHandshake(f.now, peer, true)
	if len(effects) != 1 || !effects[0].Initiate || effects[0].Route.Remote != home {
		t.Errorf("AnnounceHandshake = %+v, want one probe to %v with Initiate set", effects, home)
	}
}

func TestResetTakesThePathAway(t *testing.T) {
	f := newFixture(home)
	f.do(f.Want(f.now, peer))
	f.run(100 * ms)
	f.do(f.Reset(f.now, peer))
	f.run(200 * ms)
	if len(f.log) != 3 || !strings.Contains(f.log[1], "down") || !strings.Contains(f.log[2], "up") {
		t.Errorf("paths: %v; want up, down, up", f.log)
	}
}

func TestCandidatesAreBounded(t *testing.T) {
	f := newFixture(home)
	for i := range 100 {
		f.JoinDone(f.now, peer, peering.Route{Remote: netip.AddrPortFrom(away.Addr(), uint16(1000+i))})
	}
	f.do(f.JoinDone(f.now, peer, peering.Route{Remote: away}))
	if f.requests != peering.MaxCandidates {
		t.Errorf("%d probes; want %d", f.requests, peering.MaxCandidates)
	}
	if !slices.ContainsFunc(f.lastRequests, func(e peering.Effect) bool { return e.Route.Remote == home }) {
		t.Error("the member's advertised address was evicted from the candidates")
	}
}
