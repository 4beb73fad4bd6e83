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
	"github.com/serialspan/serialspan/mesh/peering"
)

const ms = time.Millisecond

var (
	peer = identity.NodeID{7}
	home = netip.MustParseAddrPort("192.0.2.1:51821")
	away = netip.MustParseAddrPort("198.51.100.1:51821")
)

// world runs a Machine against one simulated member, and controls which of its addresses respond. Time advances in
// 1 ms steps, and each response takes rtt.
type world struct {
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

func newWorld(addrs ...netip.AddrPort) *world {
	w := &world{now: time.Second, rtt: 20 * ms, answers: make(map[netip.AddrPort]bool)}
	w.Machine = peering.New(func() uint64 { w.tokens++; return w.tokens })
	w.SetCandidates(peer, addrs)
	for _, a := range addrs {
		w.answers[a] = true
	}
	return w
}

func (w *world) activity(identity.NodeID) (sent, heard time.Duration) { return w.sent, w.heard }

func (w *world) do(effects []peering.Effect) {
	for _, e := range effects {
		switch e.Kind {
		case peering.SendRequest:
			w.requests++
			w.lastRequests = append(w.lastRequests, e)
			took, ok := w.vias[e.Route.Via]
			if !e.Route.IsRelay() {
				took, ok = w.rtt, w.answers[e.Route.Remote]
			}
			if ok {
				w.pending = append(w.pending, answer{w.now + took, e.Route, e.Token})
				slices.SortStableFunc(w.pending, func(a, b answer) int { return cmp.Compare(a.at, b.at) })
			}
		case peering.SendJoin:
			w.introduced = append(w.introduced, w.now)
		case peering.PathBack:
			w.log = append(w.log, fmt.Sprintf("%v back", w.now-time.Second))
		case peering.PathUp, peering.PathMoved, peering.PathDown:
			w.path = e.Route
			name := map[peering.EffectKind]string{peering.PathUp: "up", peering.PathMoved: "moved", peering.PathDown: "down"}[e.Kind]
			w.log = append(w.log, fmt.Sprintf("%v %s %s", w.now-time.Second, name, e.Route))
		}
	}
}

func (w *world) run(d time.Duration) {
	for end := w.now + d; w.now < end; w.now += ms {
		if w.heardAlways {
			w.heard = w.now
		}
		for len(w.pending) > 0 && w.pending[0].at <= w.now {
			a := w.pending[0]
			w.pending = w.pending[1:]
			w.do(w.Answer(w.now, peer, a.route, a.token))
		}
		effects, _ := w.Tick(w.now, w.activity)
		w.do(effects)
	}
}

func (w *world) want(t *testing.T, log ...string) {
	t.Helper()
	if !slices.Equal(w.log, log) {
		t.Errorf("paths:\n  %s\nwant:\n  %s", strings.Join(w.log, "\n  "), strings.Join(log, "\n  "))
	}
}

func TestPathUpAfterOneRoundTrip(t *testing.T) {
	w := newWorld(home)
	w.do(w.Want(w.now, peer))
	w.run(time.Second)
	w.want(t, "20ms up 192.0.2.1:51821")
	if s := w.Status(peer); s.RoundTrip != 20*ms {
		t.Errorf("RoundTrip = %v, want 20ms", s.RoundTrip)
	}
}

func TestSearchSchedule(t *testing.T) {
	w := newWorld(home, away)
	w.answers = nil
	w.do(w.Want(w.now, peer))

	var rounds []time.Duration
	for range 70000 {
		before := w.requests
		w.run(ms)
		if w.requests > before {
			rounds = append(rounds, w.now-ms-time.Second)
		}
	}

	// Want itself sent the first round. The search ends a minute later.
	want := []time.Duration{100, 300, 700, 1500, 3100, 6300, 12700, 25500, 50500}
	for i := range want {
		want[i] *= ms
	}
	if !slices.Equal(rounds, want) {
		t.Errorf("rounds at %v; want %v", rounds, want)
	}

	// Both candidates get a join handshake with the second round, and then at most one every 2 s.
	if len(w.introduced) < 4 || w.introduced[0]-time.Second != 100*ms || w.introduced[2]-time.Second != 3100*ms {
		t.Errorf("sent joins at %v, want the first with the second round, and then at least 2s apart", w.introduced)
	}

	before := w.requests
	w.do(w.Want(w.now, peer))
	if w.requests != before+2 {
		t.Errorf("a new Want sent %d probes; want one to each candidate", w.requests-before)
	}
}

func TestIdleMemberIsLeftAlone(t *testing.T) {
	w := newWorld(home)
	w.do(w.Want(w.now, peer))
	w.run(time.Second)
	before := w.requests
	w.run(10 * time.Minute)
	if w.requests != before {
		t.Errorf("sent %d probes to an idle member, want 0", w.requests-before)
	}
	if got := w.log; len(got) != 1 {
		t.Errorf("path events = %v, want only the first", got)
	}
}

// A keepalive path, such as the one through our NAT to a home relay, is probed every 25 s while it is idle.
func TestKeepalive(t *testing.T) {
	w := newWorld(home)
	w.do(w.Want(w.now, peer))
	w.run(time.Second)

	w.SetKeepalive([]identity.NodeID{peer})
	before := w.requests
	w.run(10 * time.Minute)
	if n := w.requests - before; n < 23 || n > 25 {
		t.Errorf("%d probes in ten minutes; want one every 25 s", n)
	}
	if len(w.log) != 1 {
		t.Errorf("path events = %v, want only the first", w.log)
	}

	for range 20 {
		w.sent, w.heard = w.now, w.now // simulate traffic in both directions
		w.run(20 * time.Second)
	}
	if n := w.requests - before; n > 25 {
		t.Errorf("sent %d probes in total, want at most 25 since a busy path needs none", n)
	}

	w.SetKeepalive(nil)
	before = w.requests
	w.run(10 * time.Minute)
	if w.requests != before {
		t.Errorf("sent %d probes after the keepalive was turned off, want 0", w.requests-before)
	}
}

// WantDirect, which a relay uses, probes only the member's own addresses and eventually gives up.
func TestWantDirectAsksNoRelays(t *testing.T) {
	w := newWorld(home)
	w.answers = nil
	relay := identity.NodeID{8}
	w.SetRelays(w.now, []identity.NodeID{relay})
	w.do(w.WantDirect(w.now, peer))
	w.run(3 * time.Minute)
	for _, e := range w.lastRequests {
		if e.Route.IsRelay() {
			t.Fatalf("sent a probe on the route %v, want no relays", e.Route)
		}
	}
	if w.requests < 5 || w.requests > 12 || len(w.introduced) != 0 {
		t.Errorf("sent %d probes, and joins at %v; want 5 to 12 probes and no joins", w.requests, w.introduced)
	}

	w.do(w.Want(w.now, peer))
	w.run(time.Second)
	if !slices.ContainsFunc(w.lastRequests, func(e peering.Effect) bool { return e.Route.IsRelay() }) {
		t.Error("no relay was asked after Want")
	}
}

func TestOnlyAnAnswerMakesAPath(t *testing.T) {
	w := newWorld(home)
	w.answers = nil
	w.do(w.Want(w.now, peer))
	route := peering.Route{Remote: home}
	token := w.lastRequests[0].Token
	w.do(w.Answer(w.now, peer, route, token+1000))
	w.do(w.Answer(w.now, identity.NodeID{8}, route, token))
	w.do(w.Request(w.now, peer, peering.Route{Remote: away}, 1, false))
	if len(w.log) != 0 {
		t.Errorf("a wrong token, a wrong member or a request made a path: %v", w.log)
	}
	w.now += 6 * time.Second
	w.do(w.Answer(w.now, peer, route, token))
	if len(w.log) != 0 {
		t.Error("an answer that came far too late made a path")
	}
}

func TestSessionNoticesDeadPathWithinASecondAndReturns(t *testing.T) {
	w := newWorld(home)
	w.do(w.SetInUse(w.now, peer, true))
	w.run(500 * ms)
	w.answers[home] = false
	w.run(5 * time.Second)
	w.answers[home] = true
	w.run(2 * time.Second)
	if len(w.log) != 3 {
		t.Fatalf("paths: %v; want up, down, up", w.log)
	}

	at := func(line string) time.Duration {
		d, err := time.ParseDuration(strings.Fields(line)[0])
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	down, up := at(w.log[1]), at(w.log[2])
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
	w := newWorld(home)
	w.do(w.SetInUse(w.now, peer, true))
	w.run(500 * ms)
	w.answers[home] = false
	w.run(2 * time.Second)
	w.do(w.SetInUse(w.now, peer, false))
	w.run(10 * time.Second)
	if w.answers[home] = true; !w.path.IsZero() {
		t.Fatalf("paths: %v; want none now", w.log)
	}
	if w.run(150 * ms); w.path.IsZero() {
		t.Errorf("paths: %v; want one 150 ms after the member is back", w.log)
	}
	w.answers[home] = false
	w.run(time.Minute)
	before := w.requests
	if w.run(10 * time.Second); w.requests > before+1 {
		t.Errorf("sent %d probes in 10s to an unused member, want at most 1", w.requests-before)
	}
}

// A path goes silent, but not for long enough to be declared down. PathBack must be emitted once, when it responds
// again.
func TestSilenceThatEnds(t *testing.T) {
	w := newWorld(home)
	w.do(w.SetInUse(w.now, peer, true))
	w.run(500 * ms)
	w.answers[home] = false
	w.run(400 * ms)
	w.answers[home] = true
	w.run(2 * time.Second)
	if len(w.log) != 2 || !strings.HasSuffix(w.log[1], " back") {
		t.Errorf("paths: %v; want up, back", w.log)
	}
}

// This is like TestSilenceThatEnds, but data ends the silence before the next probe is due.
func TestSilenceThatEndsWithData(t *testing.T) {
	w := newWorld(home)
	w.do(w.SetInUse(w.now, peer, true))
	w.run(500 * ms)
	w.answers[home] = false
	w.run(400 * ms)
	w.answers[home], w.heard = true, w.now
	w.run(2 * time.Second)
	if len(w.log) != 2 || !strings.HasSuffix(w.log[1], " back") {
		t.Errorf("paths: %v; want up, back", w.log)
	}
}

func TestOtherCandidateTakesOver(t *testing.T) {
	w := newWorld(home, away)
	w.answers[away] = false
	w.do(w.SetInUse(w.now, peer, true))
	w.run(500 * ms)
	w.answers[home], w.answers[away] = false, true
	w.run(2 * time.Second)
	if w.path.Remote != away || len(w.log) != 2 || !strings.Contains(w.log[1], "moved") {
		t.Errorf("paths: %v; want one move to %v", w.log, away)
	}
}

// A roaming member keeps sending from its new address, so we never stop receiving its data. Its probes from that
// address must still move our path.
func TestRoamingMemberIsFollowed(t *testing.T) {
	w := newWorld(home)
	w.heardAlways = true
	w.do(w.SetInUse(w.now, peer, true))
	w.run(2 * time.Second)
	w.answers[home], w.answers[away] = false, true
	w.do(w.Request(w.now, peer, peering.Route{Remote: away}, 99, false))
	w.run(time.Second)
	if w.path.Remote != away {
		t.Errorf("paths: %v; want a move to %v", w.log, away)
	}
}

// A member with two addresses that both work must not make the path flap.
func TestRequestFromElsewhereDoesNotMoveAGoodPath(t *testing.T) {
	w := newWorld(home, away)
	w.rtt = 10 * ms
	w.answers[away] = false
	w.do(w.Want(w.now, peer))
	w.run(200 * ms)
	w.answers[away] = true
	for range 20 {
		w.do(w.Request(w.now, peer, peering.Route{Remote: away}, 99, false))
		w.run(300 * ms)
	}
	if len(w.log) != 1 || w.path.Remote != home {
		t.Errorf("paths: %v; want %v all the time", w.log, home)
	}
}

func TestRequestIsAnsweredWhereItCameFromAndAskedBack(t *testing.T) {
	w := newWorld()
	effects := w.Request(w.now, peer, peering.Route{Remote: away, Local: home.Addr()}, 42, true)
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
	w.now += 900 * ms
	if effects, _ := w.Tick(w.now, w.activity); slices.ContainsFunc(effects, isReplyRoute) {
		t.Errorf("after 900ms, the effects are %+v, want no ReplyRoute", effects)
	}
	w.now += 100 * ms
	effects, _ = w.Tick(w.now, w.activity)
	if i := slices.IndexFunc(effects, isReplyRoute); i < 0 || !effects[i].Route.IsZero() {
		t.Errorf("after 1s, the effects are %+v, want a ReplyRoute that clears the route", effects)
	}

	for _, e := range w.Request(w.now, other, peering.Route{Remote: ula, KubeSpan: true}, 43, false) {
		if e.Kind == peering.ReplyRoute {
			t.Errorf("got %+v, want no ReplyRoute through an unverified KubeSpan", e)
		}
	}
}

func isReplyRoute(e peering.Effect) bool { return e.Kind == peering.ReplyRoute }

func TestAnnounceAsksForAHandshake(t *testing.T) {
	w := newWorld(home)
	w.do(w.Want(w.now, peer))
	w.run(100 * ms)
	effects := w.AnnounceHandshake(w.now, peer, true)
	if len(effects) != 1 || !effects[0].Initiate || effects[0].Route.Remote != home {
		t.Errorf("AnnounceHandshake = %+v, want one probe to %v with Initiate set", effects, home)
	}
}

func TestResetTakesThePathAway(t *testing.T) {
	w := newWorld(home)
	w.do(w.Want(w.now, peer))
	w.run(100 * ms)
	w.do(w.Reset(w.now, peer))
	w.run(200 * ms)
	if len(w.log) != 3 || !strings.Contains(w.log[1], "down") || !strings.Contains(w.log[2], "up") {
		t.Errorf("paths: %v; want up, down, up", w.log)
	}
}

func TestCandidatesAreBounded(t *testing.T) {
	w := newWorld(home)
	for i := range 100 {
		w.JoinDone(w.now, peer, peering.Route{Remote: netip.AddrPortFrom(away.Addr(), uint16(1000+i))})
	}
	w.do(w.JoinDone(w.now, peer, peering.Route{Remote: away}))
	if w.requests != peering.MaxCandidates {
		t.Errorf("%d probes; want %d", w.requests, peering.MaxCandidates)
	}
	if !slices.ContainsFunc(w.lastRequests, func(e peering.Effect) bool { return e.Route.Remote == home }) {
		t.Error("the member's advertised address was evicted from the candidates")
	}
}
