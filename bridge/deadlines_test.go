package bridge_test

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
)

const (
	ms  = time.Millisecond
	sec = time.Second
)

// write is one call of a program, with lines numbered lines of lineSize bytes.
type write struct {
	at    time.Duration
	lines int
}

const lineSize = 40

// poll returns a write of one line at each interval.
func poll(interval, until time.Duration) []write { return pollWith(1, interval, until) }

// pollWith returns a write of several lines at each interval.
func pollWith(lines int, interval, until time.Duration) (writes []write) {
	for at := interval; at < until; at += interval {
		writes = append(writes, write{at, lines})
	}
	return writes
}

// scene is a program, a network and a device, together with the right outcome.
type scene struct {
	name   string
	writes []write
	lasts  time.Duration

	dialEnds time.Duration                         // no stream can be opened before
	isPiped  bool                                  // writes wait in the program's queue until the port is open
	reported func(now time.Duration) time.Duration // the round trip according to the transport; twice delay by default

	limit     time.Duration // max_stale; 1 s by default
	limitFrom time.Duration // when the limit is set
	delay     func(now time.Duration) time.Duration
	back      func(now time.Duration) time.Duration // the delay from the owner, if it differs
	rate      int                                   // of the network, in bytes/s
	cuts      []period
	speed     int           // of the device, in bytes/s
	busy      []period      // the device accepts nothing
	restartAt time.Duration // when the owner restarts cleanly

	latest   time.Duration // the greatest delay from the start of a write; 0 means any
	mayLose  []period      // lines from other times must arrive
	mustLose bool
	why      string // if set, both hosts may give only this reason for dropped commands
}

func constant(d time.Duration) func(time.Duration) time.Duration {
	return func(time.Duration) time.Duration { return d }
}

// fillsUp is the delay of a link whose queue grows to 10 s, and is gone after 50 s.
func fillsUp(now time.Duration) time.Duration {
	if now >= 50*sec {
		return ms
	}
	return ms + min(now/4, 10*sec)
}

// slowsDown is the delay of a link whose queue grows to 1.5 s, which is too short to break a stream.
func slowsDown(now time.Duration) time.Duration { return ms + min(now/4, 1500*ms) }

// TestDeadlines checks both bounds of max_stale: late commands are dropped, and nothing else is.
func TestDeadlines(t *testing.T) {
	const budget = 2*sec + 10*ms // for the default limit on a LAN
	fourCuts := []period{{2 * sec, 5 * sec}, {11 * sec, 14 * sec}, {20 * sec, 23 * sec}, {29 * sec, 32 * sec}}
	upload := func(size int) []write { return []write{{sec, size / lineSize}} }

	for _, s := range []scene{
		{name: "a cut between two parts of a command", writes: []write{{sec, 1}, {sec + 10*ms, 1}, {63 * sec, 1}}, lasts: 64 * sec,
			cuts: []period{{sec + 5*ms, 61 * sec}}, latest: budget, mayLose: []period{{sec + 5*ms, 2 * sec}}, mustLose: true},
		{name: "the link becomes slow", writes: poll(200*ms, 10*sec), lasts: 14 * sec, limit: 100 * ms, delay: slowsDown, back: constant(ms),
			mayLose: []period{{2 * sec, 10 * sec}}, mustLose: true, why: incident.TooOldBehindLine},
		{name: "commands that are faster than the link", writes: pollWith(5, 100*ms, 20*sec), lasts: 30 * sec, limit: 100 * ms, rate: 2000,
			mayLose: []period{{0, 20 * sec}}, mustLose: true, why: incident.TooOldBehindLine},
		{name: "a cut of 10 s", writes: poll(200*ms, 15*sec), lasts: 18 * sec, cuts: []period{{2 * sec, 12 * sec}},
			mayLose: []period{{2 * sec, 12 * sec}}, mustLose: true, why: incident.TooOld},
		{name: "the delay grows", writes: poll(200*ms, 56*sec), lasts: 58 * sec, delay: fillsUp,
			latest: budget + 100*ms, mayLose: []period{{2 * sec, 51 * sec}}, mustLose: true},
		{name: "the delay grows under a tight loop", writes: poll(15*ms, 56*sec), lasts: 58 * sec, delay: fillsUp,
			latest: budget + 100*ms, mayLose: []period{{2 * sec, 51 * sec}}, mustLose: true},
		{name: "the limit is set in a session", writes: []write{{sec, 1}, {5 * sec, 1}, {18 * sec, 1}}, lasts: 20 * sec, limitFrom: 2 * sec,
			cuts: []period{{4900 * ms, 15 * sec}}, latest: budget, mayLose: []period{{5 * sec, 6 * sec}}, mustLose: true},
		{name: "an outage of 0.9 s", writes: poll(100*ms, 8*sec), lasts: 9 * sec, cuts: []period{{2 * sec, 2900 * ms}}, latest: budget},
		{name: "an outage just within the limit", writes: poll(100*ms, 15*sec), lasts: 16 * sec, limit: 9 * sec, cuts: []period{{2 * sec, 10700 * ms}}},
		{name: "an outage just over the budget", writes: poll(100*ms, 15*sec), lasts: 16 * sec, limit: 9 * sec,
			cuts: []period{{2 * sec, 12300 * ms}}, latest: 10*sec + 10*ms, mayLose: []period{{2 * sec, 3600 * ms}}, mustLose: true},
		{name: "a round trip of 600 ms", writes: poll(sec, 8*sec), lasts: 10 * sec, delay: constant(300 * ms)},
		{name: "a round trip of 3 s", writes: []write{{4 * sec, 1}, {12 * sec, 1}}, lasts: 20 * sec, delay: constant(1500 * ms)},
		{name: "four outages in an upload", writes: upload(800_000), lasts: 80 * sec, limit: 9 * sec, speed: 11_500, cuts: fourCuts},
		{name: "four outages in an upload on a slow link", writes: upload(800_000), lasts: 60 * sec, limit: 9 * sec, rate: 25_000, cuts: fourCuts},
		{name: "an upload and a command at 16 kbit/s", writes: append(upload(40_000), write{2 * sec, 1}), lasts: 30 * sec, rate: 2000},
		{name: "an upload in small writes", writes: tightLoop(8000), lasts: 200 * sec, rate: 2000},
		{name: "an upload to a device that pauses", writes: upload(400_000), lasts: 65 * sec, speed: 11_500, busy: []period{{5 * sec, 25 * sec}}},
		{name: "an upload ends in a long outage", writes: append(upload(400_000), write{20 * sec, 1}), lasts: 22 * sec, rate: 100_000,
			cuts: []period{{2 * sec, 12 * sec}}, latest: 3 * sec, mayLose: []period{{sec, 2 * sec}}, mustLose: true},
		{name: "commands that are faster than the device", writes: poll(30*ms, 60*sec), lasts: 115 * sec, speed: 960,
			busy: []period{{20 * sec, 40 * sec}}, cuts: []period{{45 * sec, 50 * sec}}},
		{name: "a device that was busy long ago", writes: append(upload(20_000), poll(sec, 30*sec)[9:]...), lasts: 31 * sec,
			busy: []period{{0, 8 * sec}}, cuts: []period{{11 * sec, 21 * sec}}, mayLose: []period{{11 * sec, 21 * sec}}, mustLose: true},
		{name: "the owner restarts cleanly", writes: poll(7*ms, 5*sec), lasts: 6 * sec, delay: constant(20 * ms), restartAt: 2 * sec, latest: budget},
	} {
		t.Run(s.name, func(t *testing.T) { synctest.Test(t, s.play) })
	}
}

// TestDeadlinesAroundTheOpen checks that an outage does not pass for a slow link, when a new program has measured no
// round trip yet. After a pause of either host, the transport reports that pause as its round trip.
func TestDeadlinesAroundTheOpen(t *testing.T) {
	const budget = 2*sec + 10*ms
	inflated, unknown := constant(5*sec), constant(0)
	oldAndFresh := []write{{0, 1}, {6 * sec, 1}}
	old := []period{{0, ms}}

	for _, s := range []scene{
		{name: "the dial is delayed", reported: inflated, dialEnds: 5 * sec, writes: oldAndFresh, latest: budget, mayLose: old},
		{name: "the OPEN is delayed", reported: inflated, cuts: []period{{0, 4900 * ms}}, writes: oldAndFresh, latest: budget, mayLose: old},
		{name: "the OPEN is delayed just over the budget", reported: inflated, cuts: []period{{0, 2100 * ms}},
			writes: oldAndFresh, latest: budget, mayLose: old},
		{name: "the ACCEPT is delayed", reported: inflated, cuts: []period{{2 * ms, 3 * sec}}, writes: oldAndFresh, latest: budget, mayLose: old},
		{name: "the first PONG is delayed", reported: unknown, cuts: []period{{3 * ms, 1900 * ms}, {2 * sec, 4500 * ms}},
			writes: []write{{2 * sec, 1}, {6 * sec, 1}}, latest: budget, mayLose: []period{{2 * sec, 3 * sec}}},
		{name: "a fresh command behind a delayed OPEN", reported: inflated, cuts: []period{{0, 4900 * ms}}, writes: []write{{4 * sec, 1}}},
		{name: "a fresh command behind a delayed ACCEPT", reported: inflated, cuts: []period{{2 * ms, 3 * sec}}, writes: []write{{2100 * ms, 1}}},
		{name: "a round trip of 1.9 s", delay: constant(950 * ms), writes: oldAndFresh},
	} {
		s.isPiped = true
		s.lasts = 10 * sec
		t.Run(s.name, func(t *testing.T) { synctest.Test(t, s.play) })
	}
}

// TestDeadlinesBehindAnUpload delays only the way back, as an upload at the device's site does. The way to the
// device stays fast, so every command must arrive.
func TestDeadlinesBehindAnUpload(t *testing.T) {
	const budget = 2*sec + 60*ms
	grows := func(now time.Duration) time.Duration { return 15*ms + min(max(0, now-3*sec)/4, 885*ms) }

	for _, s := range []scene{
		{name: "a command waits for the open", isPiped: true, writes: []write{{0, 1}}, lasts: 5 * sec, back: constant(650 * ms)},
		{name: "the open takes almost the whole limit", isPiped: true, writes: []write{{0, 1}}, lasts: 5 * sec, back: constant(900 * ms)},
		{name: "a stream of commands", writes: pollWith(3, 30*ms, 30*sec), lasts: 33 * sec, back: grows},
	} {
		s.delay = constant(15 * ms)
		s.latest = budget
		t.Run(s.name, func(t *testing.T) { synctest.Test(t, s.play) })
	}
}

// tightLoop returns writes of one line each, without a pause.
func tightLoop(n int) []write {
	writes := make([]write, n)
	for i := range writes {
		writes[i] = write{sec, 1}
	}
	return writes
}

// sceneRun is one run of a scene.
type sceneRun struct {
	scene
	reasons atomic.Int32 // incidents that checkReason has checked
	*bridgetest.Fixture
	link *slowLink

	mu      sync.Mutex
	written []time.Duration       // the start of each line's write
	arrived map[int]time.Duration // by the number of the line
}

func (s scene) play(t *testing.T) {
	if s.limit == 0 {
		s.limit = sec
	}
	if s.delay == nil {
		s.delay = constant(ms)
	}
	if s.back == nil {
		s.back = s.delay
	}
	if s.reported == nil {
		s.reported = func(now time.Duration) time.Duration { return 2 * s.delay(now) }
	}

	r := &sceneRun{scene: s, arrived: map[int]time.Duration{}}
	r.link = &slowLink{began: time.Now(), delay: s.delay, back: s.back, rate: s.rate, cuts: s.cuts}
	r.Fixture = bridgetest.NewFixture(t, publish.Config{Policy: r.policy(), Report: r.checkReason}, bridgetest.Zwave)
	defer r.link.running.Wait()
	defer r.Close()

	r.Serve = func(conn net.Conn) { _ = r.Publisher.Serve(r.Ctx, conn, identity.NodeID{1}) } // outlasts the owner, as in an agent
	synctest.Wait()
	port := r.open(t)
	defer port.Close()
	r.startDevice()
	r.Running.Go(func() { r.writeAll(port) })

	if s.limitFrom > 0 {
		r.sleepUntil(s.limitFrom)
		r.Update(r.policy())
	}
	if s.restartAt > 0 {
		r.sleepUntil(s.restartAt)
		r.RestartOwner(publish.Config{Policy: r.policy()})
		r.startDevice()
	}

	r.sleepUntil(s.lasts)
	r.check(t, port.Losses())
	if s.why != "" && r.reasons.Load() == 0 {
		t.Errorf("no incident gives the reason %q", s.why)
	}
}

func (r *sceneRun) checkReason(i incident.Incident) {
	_, why, hasReason := strings.Cut(i.Text, ": ")
	if r.why == "" || i.Direction != incident.ToDevice || !hasReason {
		return
	}
	r.reasons.Add(1)
	if why != r.why {
		r.T.Errorf("at %v, an incident gives the reason %q, want %q", r.link.now(), why, r.why)
	}
}

func (r *sceneRun) sleepUntil(at time.Duration) { time.Sleep(at - r.link.now()) }

func (r *sceneRun) policy() profile.Policy {
	rule := profile.Rule{Match: profile.Match{VID: "0658"}, Name: "lock", Hold: 2 * time.Minute}
	if r.link.now() >= r.limitFrom {
		rule.MaxStale = r.limit
	}
	return profile.Policy{Rules: []profile.Rule{rule}}
}

func (r *sceneRun) open(t *testing.T) *client.Port {
	config := r.Uses(1, 0)
	config.Report = r.checkReason
	config.Resolve = func(context.Context, string) (use.Target, error) {
		return use.Target{Owner: bridgetest.Owner, Device: "lock", RoundTrip: r.reported(r.link.now())}, nil
	}
	direct := config.Dial
	config.Dial = func(ctx context.Context, owner identity.NodeID) (net.Conn, error) {
		r.sleepUntil(r.dialEnds)
		conn, err := direct(ctx, owner)
		if err != nil {
			return nil, err
		}
		return r.link.connect(conn), nil
	}

	port, err := client.New(client.Config{Sessions: &config}).OpenPort(r.Ctx, "lock", client.PortOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return port
}

func (r *sceneRun) writeAll(port *client.Port) {
	for _, w := range r.writes {
		r.sleepUntil(w.at)
		var waited time.Duration
		if r.isPiped {
			waited = r.link.now() - w.at
		}

		var text []byte
		r.mu.Lock()
		for range w.lines {
			text = fmt.Appendf(text, "%0*d\n", lineSize-1, len(r.written))
			r.written = append(r.written, r.link.now()-waited)
		}
		r.mu.Unlock()

		if _, err := port.WriteAged(text, waited); err != nil {
			return
		}
	}
}

// startDevice reads the lines from the port until it is closed.
func (r *sceneRun) startDevice() {
	r.Running.Go(func() {
		var port *bridgetest.Port
		for began := r.link.now(); port == nil && r.Ctx.Err() == nil; time.Sleep(ms) {
			if len(r.Publisher.Sessions()) > 0 || r.link.now() > began+sec {
				r.Set(func() { port = r.Ports[bridgetest.Zwave.Path] })
			}
		}

		for lines := bufio.NewReaderSize(port.ToDevice, lineSize); ; {
			time.Sleep(remaining(r.link.now(), r.busy))
			line, err := lines.ReadString('\n')
			if err != nil {
				return
			}

			number, _ := strconv.Atoi(strings.TrimSpace(line))
			r.mu.Lock()
			if len(line) == lineSize {
				r.arrived[number] = r.link.now()
			}
			r.mu.Unlock()
			if r.speed > 0 {
				time.Sleep(lineSize * sec / time.Duration(r.speed))
			}
		}
	})
}

func (r *sceneRun) check(t *testing.T, reported client.Losses) {
	r.mu.Lock()
	defer r.mu.Unlock()

	lost := 0
	for number, written := range r.written {
		arrived, hasArrived := r.arrived[number]
		switch {
		case !hasArrived && !within(written, r.mayLose):
			t.Fatalf("LOST: line %d of %d, which was written at %v", number, len(r.written), written)
		case !hasArrived:
			lost++
		case r.latest > 0 && arrived-written > r.latest:
			t.Fatalf("LATE: line %d was written at %v and arrived %v later, want at most %v", number, written, arrived-written, r.latest)
		}
	}

	if r.mustLose && lost == 0 {
		t.Errorf("LATE: all %d lines arrived, want those from %v dropped", len(r.written), r.mayLose)
	}
	if got := int(reported.ToDevice); got > lost*lineSize || got < (lost-2)*lineSize { // a line at each end of a gap may be torn
		t.Errorf("%d bytes are reported as lost, want those of %d lines", got, lost)
	}
}
