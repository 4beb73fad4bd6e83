package bridge_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/kernel/standstill"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/scope"
	"github.com/serialspan/serialspan/tests/seeds"
)

// TestHistories runs an owner and two consumers through random sequences of faults, called histories. Both sides
// send numbered 8-byte words, and the test compares what arrives with what was sent and with the reported gaps.
//
// The faults are broken and stalled streams, owner restarts, replugs, competing consumers, slow readers, outages of
// the link to a gateway, and pauses and restarts of a consumer's agent. In every history:
//
//   - no byte arrives twice or out of order, in either direction;
//   - in each direction, the gaps count at least as many bytes as are missing;
//   - a gap has an unknown size only if neither agent could have counted it;
//   - no byte that the device sent before an open is delivered;
//   - with max_stale, no word is later than the manual allows, measured from the start of its write;
//   - no word is dropped that was certainly in time, and no command arrives without its start;
//   - a command arrives after an idle time, also if the agent has been late for a tick;
//   - gateway outages and pauses are reported as such, and a pause hangs up no program;
//   - a restarted agent still knows the owner's name, and still hangs up when a Zigbee stick is replugged.
//
// In a lossless history, all outages are shorter than the hold time. No byte may be missing or reported as lost.
//
// In a rough history, long outages and replugs overlap with the other faults, restarts take time, and the owner
// may crash. Programs time out, exit and reopen their ports, with each value of hangup. Afterwards data must flow
// again, and the status must say so. TestGuarantees in tests/guarantees does the same with real agents, PTYs and sockets.
func TestHistories(t *testing.T) {
	all := slices.Collect(seeds.Few(t, 1000))
	first, n := all[0], len(all)
	// Split the seeds across up to four cores.
	shares := min(runtime.GOMAXPROCS(0), 4, n)
	for share := range shares {
		t.Run(strconv.Itoa(share), func(t *testing.T) {
			t.Parallel()
			runHistories(t, first, share*n/shares, (share+1)*n/shares)
		})
	}
}

// With this seed, the owner restarts before it can report a loss, and the program is hung up before it gets
// another session. That depends on goroutine scheduling, and happens in about half of the runs.
func TestLossWithoutNextSession(t *testing.T) {
	for range 20 {
		runHistories(t, 184952036830827, 0, 1)
	}
}

// Each of these seeds leads to a rare situation, but only with some schedules of the goroutines.
func TestRareHistories(t *testing.T) {
	runs := 4
	if scope.IsFullSize(t) {
		runs = 20
	}

	for name, seed := range map[string]uint64{
		"the agent restarts between the writes of a command":     572,
		"a handshake is delayed, and every PONG takes no time":   897,
		"a lost gateway connection holds bytes at the next open": 8076833377902,
		"a command expires while a slow device still has room":   8076833377450,
		"the agent's stop waits for a silent owner":              141983633475897,
	} {
		t.Run(name, func(t *testing.T) {
			for range runs {
				runHistories(t, seed, 0, 1)
			}
		})
	}
}

func TestRareHistoriesAtFullSize(t *testing.T) { TestRareHistories(t) }

// With this seed, a closed program's use is cancelled in the first second of a pause, and ends after it. The pause
// must be reported, whether the watch's next tick comes before or after the cancellation.
func TestPauseWhileAUseEnds(t *testing.T) {
	for phase := time.Duration(0); phase < time.Second; phase += 50 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(phase)
			h := newHistory(39439087328170)
			if err := h.run(); err != nil {
				t.Errorf("beginning %v after a full second: %v\n%s", phase, err, h.logText())
			}
		})
	}
}

// runHistories runs the seeds in [first+from, first+to), 50 per synctest bubble.
func runHistories(t *testing.T, first uint64, from, to int) {
	lossless := 0
	for begin := from; begin < to && !t.Failed(); begin += 50 {
		synctest.Test(t, func(t *testing.T) {
			for i := begin; i < min(to, begin+50); i++ {
				// Watches tick at full seconds. A history must begin at the same phase as when it is repeated alone.
				time.Sleep((time.Second - time.Duration(time.Now().Nanosecond())) % time.Second)
				h := newHistory(first + uint64(i))
				if err := h.run(); err != nil {
					t.Fatalf("repeat with SERIALSPAN_SEED=%d: %v\n%s", first+uint64(i), err, h.logText())
				}
				if h.lossless {
					lossless++
				}
			}
		})
	}
	t.Logf("%d histories, in %d only streams were cut", to-from, lossless)
}

// putWord returns a word of 8 bytes: 2 bits for the writer, 16 for a running number, 22
// for a checksum. The top 3 bits of each byte are its index in the word, so that a reader
// notices a missing piece.
func putWord(who uint8, n uint16) (b [8]byte) {
	var raw [3]byte
	raw[0] = who
	binary.BigEndian.PutUint16(raw[1:], n)
	v := uint64(who&3)<<38 | uint64(n)<<22 | uint64(crc32.ChecksumIEEE(raw[:])&(1<<22-1))
	v |= 1 // a last byte of 0xFE could start a TI Zigbee frame, which would join two writes
	for i := range b {
		b[i] = byte(i)<<5 | byte(v>>(35-5*i)&31)
	}
	return b
}

// words finds words in a stream of bytes and skips incomplete ones.
type words struct {
	at int
	b  [8]byte
}

func (w *words) next(c byte) (who uint8, n uint16, ok bool) {
	if int(c>>5) != w.at {
		w.at = 0
		if c>>5 != 0 {
			return 0, 0, false
		}
	}
	w.b[w.at] = c
	if w.at++; w.at < 8 {
		return 0, 0, false
	}
	w.at = 0
	var v uint64
	for _, c := range w.b {
		v = v<<5 | uint64(c&31)
	}
	who, n = uint8(v>>38&3), uint16(v>>22)
	return who, n, putWord(who, n) == w.b
}

// stick is a device whose driver buffers no output: a written byte has reached the
// device. Otherwise the test could not compare missing words with the gaps exactly.
type stick struct {
	mu      sync.Mutex
	changed *sync.Cond
	words   words
	got     [4][]uint16 // numbers of received words, by writer
	budget  int         // number of bytes that the device will still accept
	sent    uint16
	port    *stickPort // nil unless the device is plugged in and open
	absent  bool

	fullSince time.Time // when the device first refused bytes under its current budget, or zero

	wordBegan time.Time            // when the first byte of the current word arrived
	arrivals  map[wordID]time.Time // arrival time of the first byte of each complete word

	sentAtCut uint16    // value of sent at the start of the last gateway outage
	cutUntil  time.Time // end of that outage
}

type stickPort struct {
	*stick
	out      []byte // sent by the device, not read yet
	err      error
	deadline time.Time // write deadline, or zero for none
}

func (s *stick) open(publish.PortSpec) (publish.Port, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.absent {
		return nil, errors.New("no such device")
	}
	s.port = &stickPort{stick: s}
	return s.port, nil
}

func (s *stick) set(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
	s.changed.Broadcast()
}

// send makes the device send n words.
func (s *stick) send(n int) {
	s.set(func() {
		for range n {
			s.sent++
			if s.port != nil {
				b := putWord(3, s.sent)
				s.port.out = append(s.port.out, b[:]...)
			}
		}
	})
}

func (s *stick) pull() {
	s.set(func() {
		s.absent = true
		if s.port != nil {
			s.port.err = errors.New("unplugged")
			s.port = nil
		}
	})
}

func (p *stickPort) Read(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.out) == 0 && p.err == nil {
		p.changed.Wait()
	}
	if p.err != nil {
		return 0, p.err
	}
	n := copy(b, p.out)
	p.out = p.out[:copy(p.out, p.out[n:])]
	return n, nil
}

func (p *stickPort) TryWrite(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.take(b), p.err
}

func (p *stickPort) take(b []byte) int {
	if p.err != nil {
		return 0
	}
	n := min(len(b), p.budget)
	p.budget -= n
	if n < len(b) && p.fullSince.IsZero() {
		p.fullSince = time.Now()
	}
	p.hear(b[:n])
	return n
}

func (s *stick) hear(b []byte) {
	for _, c := range b {
		if c>>5 == 0 {
			s.wordBegan = time.Now()
		}
		if who, number, ok := s.words.next(c); ok {
			s.arrivals[wordID{who, number}] = s.wordBegan
			s.got[who] = append(s.got[who], number)
		}
	}
}

func (p *stickPort) Write(b []byte) (done int, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for {
		done += p.take(b[done:])
		switch {
		case p.err != nil:
			return done, p.err
		case done == len(b):
			return done, nil
		case !p.deadline.IsZero() && !time.Now().Before(p.deadline):
			return done, os.ErrDeadlineExceeded
		}
		p.changed.Wait()
	}
}

func (p *stickPort) SetWriteDeadline(t time.Time) error {
	p.set(func() { p.deadline = t })
	if !t.IsZero() {
		time.AfterFunc(time.Until(t), p.changed.Broadcast)
	}
	return nil
}

func (p *stickPort) Close() error {
	p.set(func() {
		p.err = net.ErrClosed
		if p.stick.port == p {
			p.stick.port = nil
		}
	})
	return nil
}

func (p *stickPort) Drain(context.Context) error { return nil }
func (p *stickPort) SetLine(line.Settings) error { return nil }
func (p *stickPort) Line() line.Settings         { return line.Default() }
func (p *stickPort) PurgeInput() error           { p.set(func() { p.out = nil }); return nil }
func (p *stickPort) PurgeOutput() error          { return nil }

// historyHold is the hold time of owner and consumers.
const historyHold = 5 * time.Second

// span is a time interval.
type span struct{ from, until time.Time }

// history is one random sequence of events.
type history struct {
	rng             *rand.Rand
	lossless        bool
	stale           bool
	maxStale        time.Duration // applies if stale is set
	hasLongCommands bool          // programs also upload, and write commands in two parts
	window          int
	began           time.Time
	log             []string

	isGateway bool    // the stick is behind a gateway
	way       barrier // the link to the gateway
	isZigbee  bool
	restarts  bool // app 0 uses a simulated PTY, and its agent may restart
	roughness
	idleness

	// Faults injected so far. They determine what the final checks expect.
	hides     bool      // gaps of unknown size are allowed
	hasRival  bool      // app 1 has competed for the device
	wayCuts   []span    // gateway outages
	pauses    []span    // pauses of app 0's agent
	lossy     []span    // faults in which even a fresh word may be lost
	downtimes []span    // restarts of that agent, with the second in which Use.Send expects a backlog
	slowTimes []span    // periods in which the device refused bytes
	wantsTold []string  // texts that must appear in incidents
	restarted time.Time // last restart of app 0's agent; guarded by mu

	atOwner gaps // guarded by mu

	stick   *stick
	ctx     context.Context
	stop    context.CancelFunc
	running sync.WaitGroup
	lasting sync.WaitGroup // faults that outlast their step
	apps    [2]*app

	mu        sync.Mutex
	changes   [2]chan struct{}
	publisher *publish.Publisher
	ownerCtx  context.Context
	ownerStop context.CancelFunc
	owner     sync.WaitGroup
	streams   []*bridgetest.Stream
	down      bool
	downUntil time.Time // end of the outage started by beginLastingFault
}

func newHistory(seed uint64) *history {
	h := &history{rng: rand.New(rand.NewPCG(seed, 1)), began: time.Now(), idleness: newIdleness(seed)}
	h.lossless = h.rng.IntN(2) == 0
	h.stale = !h.lossless && h.rng.IntN(3) == 0
	h.window = []int{100, 1000, 20000}[h.rng.IntN(3)]
	h.isGateway, h.restarts = h.rng.IntN(3) == 0, h.rng.IntN(2) == 0
	h.stale = h.stale || h.isGateway && !h.lossless && h.rng.IntN(2) == 0
	h.isZigbee = h.restarts && h.rng.IntN(2) == 0
	if !h.lossless && seed%2 == 0 {
		h.roughness = newRoughness(h.rng)
		h.stale = h.rng.IntN(4) != 0
		h.hides = h.restarts && h.hangup == use.HangupNever // the port stays open without a session
	}
	h.maxStale = []time.Duration{300 * time.Millisecond, 3 * time.Second}[seed/4%2]
	h.hasLongCommands = seed%4 < 2
	h.note("stale limit: %v (%v), window: %d, gateway: %v, terminal: %v, %+v", h.stale, h.maxStale, h.window, h.isGateway, h.restarts, h.roughness)
	h.stick = &stick{budget: 1 << 30, arrivals: map[wordID]time.Time{}}
	h.stick.changed = sync.NewCond(&h.stick.mu)
	h.ctx, h.stop = context.WithCancel(context.Background())
	return h
}

func (h *history) note(format string, args ...any) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.log = append(h.log, fmt.Sprintf("%v ", time.Since(h.began))+fmt.Sprintf(format, args...))
}

func (h *history) logText() (text string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, l := range h.log {
		text += "  " + l + "\n"
	}
	return text
}

func (h *history) startOwner() {
	one := profile.Rule{Match: profile.Match{VID: "0658"}, Name: "stick"}
	if h.stale {
		one.MaxStale = h.maxStale
	}
	if h.isGateway {
		one.Match = profile.Match{Path: gatewayPath}
	}

	p := publish.New(publish.Config{
		Policy: profile.Policy{Rules: []profile.Rule{one}},
		Ports: publish.Ports{
			Open: h.stick.open,
			Dial: h.dialGateway,
			Discover: func() ([]profile.Candidate, error) {
				h.stick.mu.Lock()
				defer h.stick.mu.Unlock()
				if h.stick.absent || h.isGateway {
					return nil, nil
				}
				return []profile.Candidate{bridgetest.Zwave}, nil
			},
		},
		Report: func(i incident.Incident) {
			h.note("owner: %s (%d)", i.Text, i.Count)
			h.mu.Lock()
			defer h.mu.Unlock()
			h.atOwner.add(i)
		},
		Hold:         historyHold,
		Window:       h.window,
		PollInterval: 400 * time.Millisecond,
	})

	h.ownerCtx, h.ownerStop = context.WithCancel(h.ctx)
	ctx := h.ownerCtx
	h.owner.Go(func() { _ = p.Run(ctx) })
	h.mu.Lock()
	h.publisher = p
	h.mu.Unlock()
}

// dialGateway connects to a fake gateway, which forwards data to the device without buffering.
func (h *history) dialGateway(ctx context.Context, _, _ string) (net.Conn, error) {
	if !h.way.passOr(ctx.Done()) {
		return nil, ctx.Err()
	}
	tty, err := h.stick.open(publish.PortSpec{})
	if err != nil {
		return nil, err
	}

	near, far := bridgetest.NewStreams(1 << 20)
	h.running.Go(func() {
		_, _ = io.Copy(far, tty)
		_ = far.Close()
	})
	h.running.Go(func() {
		defer tty.Close()
		for buf := make([]byte, 512); ; {
			n, err := far.Read(buf)
			if h.stick.set(func() { h.stick.hear(buf[:n]) }); err != nil {
				return
			}
		}
	})
	return newSocket(near, &h.way), nil
}

// gaps sums up the data loss reported in one host's incidents.
type gaps struct {
	toDevice, fromDevice tally
}

// tally counts the gaps in one direction.
type tally struct{ bytes, counted, unknown int }

func (g *gaps) add(i incident.Incident) {
	for direction, t := range map[incident.Direction]*tally{incident.ToDevice: &g.toDevice, incident.FromDevice: &g.fromDevice} {
		switch {
		case i.Direction != direction && i.Direction != incident.Both:
		case i.Count == 0:
			t.unknown++
		default:
			t.bytes, t.counted = t.bytes+int(i.Count), t.counted+1
		}
	}
}

// covers reports whether the gaps account for the given number of missing words. A word at either edge of a gap
// may have lost only one byte.
func (t tally) covers(words int) bool { return t.unknown > 0 || 8*words <= t.bytes+2*7*t.counted }

func (h *history) dial(_ context.Context, from identity.NodeID) (net.Conn, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.down || time.Now().Before(h.downUntil) || h.publisher == nil {
		return nil, bridgetest.ErrCut
	}
	a, b := bridgetest.NewStreams(4096)
	h.streams = append(h.streams, a)
	p, ctx := h.publisher, h.ownerCtx
	h.owner.Go(func() { _ = p.Serve(ctx, b, from) })
	return a, nil
}

// heal ends an outage and notifies the consumers, as the mesh would.
func (h *history) heal() {
	h.mu.Lock()
	h.down = false
	h.mu.Unlock()
	for _, ch := range h.changes {
		select {
		case ch <- struct{}{}:
		default:
		}
	}
}

func (h *history) each(f func(*bridgetest.Stream)) {
	h.mu.Lock()
	streams := h.streams
	h.mu.Unlock()
	for _, s := range streams {
		f(s)
	}
}

// app is a simulated program that repeatedly opens and uses the device.
type app struct {
	who    uint8
	h      *history
	rng    *rand.Rand
	config use.Config
	agent  barrier // shut while the app's agent is paused

	mu      sync.Mutex
	changed *sync.Cond
	wanted  bool // the app should have the device open
	quiet   bool // the app stops writing
	paused  bool // the app stops reading
	number  uint16
	written []uint16    // words whose Write succeeded
	times   []span      // start and end of each word's Write call
	uploads []time.Time // when each upload began
	closes  []span      // each call of Close
	port    port        // nil while closed
	heard   time.Time   // time of the last open or read
	told    gaps
	stopped time.Time // start of the agent's last pause
	lost    uint64    // total bytes reported as lost
	gaps    int
	uses    int
	missed  int // words from the device that never arrived
	err     error
}

func (a *app) set(f func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	f()
	a.changed.Broadcast()
}

func (a *app) fail(format string, args ...any) {
	a.set(func() {
		if a.err == nil {
			a.err = fmt.Errorf("app %d: "+format, append([]any{a.who}, args...)...)
		}
	})
}

// run opens and uses the device whenever a.wanted is set.
func (a *app) run(ctx context.Context) {
	for {
		a.mu.Lock()
		for !a.wanted && ctx.Err() == nil {
			a.changed.Wait()
		}
		a.mu.Unlock()
		if ctx.Err() != nil {
			return
		}

		a.h.stick.mu.Lock()
		before := a.h.stick.sent
		if !time.Now().After(a.h.stick.cutUntil) { // later words are still on their way from the gateway
			before = a.h.stick.sentAtCut
		}
		a.h.stick.mu.Unlock()

		// Advance virtual time, so that it is clear whether a word was sent before or after the open.
		time.Sleep(time.Microsecond)
		stream, err := a.open(standstill.WithHold(ctx, a.agent.pass))
		if err != nil {
			time.Sleep(time.Duration(20+a.rng.IntN(200)) * time.Millisecond)
			continue
		}
		a.use(stream, before)
	}
}

func (a *app) open(ctx context.Context) (port, error) {
	if a.who != 0 || !a.h.restarts {
		return client.New(client.Config{Sessions: &a.config}).OpenPort(ctx, "stick", client.PortOptions{})
	}
	t, err := openTerminal(ctx, a.config, a.h.roughness)
	return terminalPort{t}, err
}

// report records and checks an incident from the app's agent.
func (a *app) report(i incident.Incident) {
	a.h.note("app %d: %s (%d)", a.who, i.Text, i.Count)
	a.set(func() { a.told.add(i) })
	if strings.Contains(i.Text, bridgetest.Owner.Short()) {
		a.fail("an incident lacks the owner's name: %s", i.Text)
	}
	a.mu.Lock()
	stood := time.Since(a.stopped) // timers keep running in a simulated pause, so ignore its first moments
	a.mu.Unlock()
	if a.agent.isShut() && stood > standstill.MinPause && strings.Contains(i.Text, "was hung up after an outage") {
		a.fail("hung up while its agent was paused")
	}
}

// resolve looks up the device. For a second after a restart it fails, as if the registry were still empty.
func (a *app) resolve(context.Context, string) (use.Target, error) {
	h := a.h
	h.mu.Lock()
	defer h.mu.Unlock()
	if a.who == 0 && time.Since(h.restarted) < time.Second {
		return use.Target{}, registry.ErrNotFound
	}
	target := use.Target{Owner: bridgetest.Owner, Node: "garage", Device: "stick"}
	if h.isZigbee {
		target.Kind = "zigbee"
	}
	if h.isGateway {
		target.Stick.Path = gatewayPath
	}
	return target, nil
}

func (a *app) use(stream port, before uint16) {
	a.set(func() { a.port, a.heard = stream, time.Now() })
	var reader sync.WaitGroup
	missing := 0
	reader.Go(func() { missing = a.read(stream, before) })

	for writes := 0; ; writes++ {
		a.mu.Lock()
		on, quiet, silence := a.wanted, a.quiet, time.Since(a.heard)
		a.mu.Unlock()
		if !on {
			break
		}
		if quiet {
			time.Sleep(time.Second)
			continue
		}
		if a.h.closesPort(writes, silence) {
			break
		}

		if t, ok := stream.(terminalPort); ok {
			t.awaitAgent()
		}
		if a.writeCommand(stream) != nil {
			break
		}
		time.Sleep(time.Duration(a.rng.IntN(150)) * time.Millisecond)
	}

	closing := time.Now()
	_ = stream.Close()
	a.set(func() { a.closes = append(a.closes, span{closing, time.Now()}) })
	a.set(func() { a.paused, a.port = false, nil })
	reader.Wait()

	s := stream.Status()
	if missing > 0 && s.Gaps == 0 {
		a.fail("%d words of the device are missing without a gap", missing)
	}
	a.set(func() {
		a.lost += s.Lost
		a.gaps += s.Gaps
		a.uses++
		a.missed += missing
	})
	a.h.note("app %d used it: %d resumes, %d gaps, %d lost, %d words missing, %v", a.who, s.Resumed, s.Gaps, s.Lost, missing, s.Err)
}

// writeCommand writes a few words, perhaps in two parts, or an upload.
func (a *app) writeCommand(to io.Writer) error {
	count := 1 + a.rng.IntN(10)
	if !a.h.hasLongCommands {
		return a.writeWords(to, count)
	}

	switch a.rng.IntN(40) {
	case 0:
		a.set(func() { a.uploads = append(a.uploads, time.Now()) })
		return a.writeWords(to, 150+a.rng.IntN(200))
	case 1, 2, 3, 4, 5, 6, 7, 8:
		if err := a.writeWords(to, count); err != nil {
			return err
		}
		time.Sleep(10 * time.Millisecond)
	}
	return a.writeWords(to, count)
}

// writeWords writes the next words in one call.
func (a *app) writeWords(to io.Writer, count int) error {
	var chunk []byte
	first, began := a.number, time.Now()
	for range count {
		a.number++
		b := putWord(a.who, a.number)
		chunk = append(chunk, b[:]...)
	}
	if _, err := to.Write(chunk); err != nil {
		return err
	}

	a.set(func() {
		for n := first + 1; n <= a.number; n++ {
			a.written, a.times = append(a.written, n), append(a.times, span{began, time.Now()})
		}
	})
	return nil
}

// read checks the words from the device and returns how many are missing.
func (a *app) read(stream io.Reader, before uint16) (missing int) {
	var w words
	last := before
	began := false
	buf := make([]byte, 512)
	for {
		a.mu.Lock()
		for a.paused {
			a.changed.Wait()
		}
		a.mu.Unlock()

		n, err := stream.Read(buf)
		a.set(func() { a.heard = time.Now() })
		for _, c := range buf[:n] {
			_, number, ok := w.next(c)
			switch {
			case !ok:
			case number <= last:
				a.fail("word %d of the device came after %d, open came after %d", number, last, before)
			default:
				if began {
					missing += int(number - last - 1)
				}
				began, last = true, number
			}
		}
		if err != nil {
			return missing
		}
	}
}

// run executes the history, and returns an error if a guarantee was violated.
func (h *history) run() error {
	h.startOwner()
	for i := range h.apps {
		h.changes[i] = make(chan struct{}, 1)
		a := &app{who: uint8(i), h: h, rng: rand.New(rand.NewPCG(h.rng.Uint64(), 2))}
		a.changed = sync.NewCond(&a.mu)
		a.config = use.Config{
			Resolve: a.resolve, Look: a.resolve, Report: a.report, Opened: func(string, use.Target) {},
			Watch: func() (<-chan struct{}, func()) { return h.changes[i], func() {} },
			Dial: func(ctx context.Context, _ identity.NodeID) (net.Conn, error) {
				a.agent.pass()
				return h.dial(ctx, identity.NodeID{byte(i + 1)})
			},
			Hold: historyHold, Window: h.window,
		}
		h.apps[i] = a
		h.running.Go(func() { a.run(h.ctx) })
	}

	h.apps[0].set(func() { h.apps[0].wanted = true })
	time.Sleep(300 * time.Millisecond)
	for range 3 + h.rng.IntN(10) {
		h.step()
		time.Sleep(time.Duration(h.rng.IntN(400)) * time.Millisecond)
	}

	err := h.settle()
	h.stop()
	for _, a := range h.apps {
		a.set(func() {})
	}
	h.running.Wait()
	h.owner.Wait()
	return err
}

// step injects one random fault.
func (h *history) step() {
	ms := func(n int) time.Duration { return time.Duration(1+h.rng.IntN(n)) * time.Millisecond }
	h.stick.send(h.rng.IntN(40))
	if h.restarts && h.rng.IntN(4) == 0 {
		h.restartAgent()
	}
	if h.isGateway && !h.way.isShut() && h.rng.IntN(3) == 0 {
		h.cutGatewayLink(ms(6000))
	}
	if h.isRough {
		h.beginLastingFault()
	}

	kinds := 6
	if !h.lossless {
		kinds = 12
	}
	switch k := h.rng.IntN(kinds); k {
	case 0, 1: // break the streams, either immediately or after a stall
		h.note("cut")
		if k == 1 {
			h.each(func(s *bridgetest.Stream) { s.In.Freeze(); s.Out.Freeze() })
			time.Sleep(ms(500))
		}
		h.mu.Lock()
		h.down = h.rng.IntN(2) == 0
		h.mu.Unlock()
		h.each((*bridgetest.Stream).Cut)
		h.stick.send(h.rng.IntN(10))
		time.Sleep(ms(1000))
		h.heal()
	case 2: // break the streams in mid-frame
		h.note("fragile streams")
		h.each(func(s *bridgetest.Stream) {
			for _, q := range []*bridgetest.Queue{s.In, s.Out} {
				q.BreakAfter(1 + h.rng.IntN(300))
			}
		})
	case 3: // stall the streams without an error
		h.note("silence")
		h.each(func(s *bridgetest.Stream) { s.In.Freeze(); s.Out.Freeze() })
		time.Sleep(ms(3000))
	case 4:
		n := h.rng.IntN(200)
		h.note("the device takes %d bytes only", n)
		h.stick.set(func() { h.stick.budget, h.stick.fullSince = n, time.Time{} })
		time.Sleep(ms(500))
		h.stick.set(func() {
			h.stick.budget = 1 << 30
			if !h.stick.fullSince.IsZero() {
				h.slowTimes = append(h.slowTimes, span{h.stick.fullSince, time.Now()})
			}
		})
	case 5:
		h.note("an app does not read")
		a := h.apps[h.rng.IntN(2)]
		a.set(func() { a.paused = true })
		time.Sleep(ms(700))
		h.stick.send(h.rng.IntN(100))
		time.Sleep(ms(300))
		a.set(func() { a.paused = false })
	case 6:
		h.note("owner restarts")
		defer h.noteLossy()()
		h.hides = true
		h.mu.Lock()
		h.publisher = nil
		h.mu.Unlock()
		if h.isRough && h.rng.IntN(2) == 0 {
			h.note("it has crashed, so it tells nobody")
			h.each((*bridgetest.Stream).Cut)
		}
		h.ownerStop()
		h.owner.Wait()
		time.Sleep(ms(1000))
		h.startOwner()
		h.heal()
	case 7:
		h.note("the stick is pulled")
		defer h.noteLossy()()
		h.hides = true
		h.stick.pull()
		time.Sleep(ms(1500))
		h.stick.set(func() { h.stick.absent = false })
	case 8:
		h.note("a long cut")
		h.mu.Lock()
		h.down = true
		h.mu.Unlock()
		h.each((*bridgetest.Stream).Cut)
		time.Sleep(historyHold + ms(3000))
		h.heal()
	case 9, 10:
		a := h.apps[k-9]
		a.set(func() { a.wanted = !a.wanted })
		h.note("app %d wants it: %v", a.who, a.wanted)
		if k == 10 && !h.hasRival {
			h.lossy = append(h.lossy, span{time.Now(), time.Now().Add(time.Hour)})
		}
		h.hasRival = h.hasRival || k == 10
		h.hides = h.hides || h.hasRival
	case 11:
		h.pauseAgent(ms(2 * int(historyHold.Milliseconds())))
	}
}

// cutGatewayLink starts a gateway outage of length d, which continues during the following steps.
func (h *history) cutGatewayLink(d time.Duration) {
	h.note("the link to the gateway is cut for %v", d)
	synctest.Wait()
	h.way.shut()
	h.stick.set(func() { h.stick.sentAtCut, h.stick.cutUntil = h.stick.sent, time.Now().Add(d) })
	h.hides = h.hides || h.stale
	h.wayCuts = append(h.wayCuts, span{time.Now(), time.Now().Add(d)})
	time.AfterFunc(d, h.way.open)
}

// restartAgent restarts app 0's agent. Except in rough runs, it then waits for the registry half of the time.
func (h *history) restartAgent() {
	a, awaitsNames := h.apps[0], h.rng.IntN(2) == 0
	a.mu.Lock()
	p, ok := a.port.(terminalPort)
	a.mu.Unlock()
	if !ok {
		return
	}

	var downtime time.Duration
	if h.isRough {
		awaitsNames = false
		downtime = time.Duration(h.rng.IntN(4000)) * time.Millisecond
	}
	h.note("the agent of app 0 restarts in %v", downtime)
	h.mu.Lock()
	h.restarted = time.Now().Add(downtime)
	h.mu.Unlock()

	began := time.Now()
	p.restart(downtime)
	h.downtimes = append(h.downtimes, span{began, time.Now().Add(time.Second)})
	if awaitsNames {
		time.Sleep(3 * time.Second) // wait until the names are available from the registry
	}
}

// pauseAgent pauses app 0's agent for d, while the program keeps writing.
func (h *history) pauseAgent(d time.Duration) {
	h.note("the agent of app 0 is paused for %v", d)
	a := h.apps[0]
	a.set(func() { a.stopped = time.Now() })
	a.agent.shut()
	h.each(func(s *bridgetest.Stream) { s.In.Freeze(); s.Out.Freeze() })
	h.pauses = append(h.pauses, span{time.Now(), time.Now().Add(d)})

	for range 4 {
		time.Sleep(d / 4)
		h.stick.send(h.rng.IntN(10))
	}

	a.mu.Lock()
	p := a.port
	a.mu.Unlock()
	keepsPort := p != nil && a.wanted && h.keepsPortOpen()
	if keepsPort && d > standstill.MinPause && p.Status().State == use.Holding {
		h.wantsTold = append(h.wantsTold, "app 0: the host of {program} was suspended")
	}

	a.agent.open()
	synctest.Wait()
}

// settle ends all faults, waits for data in flight, and runs the final checks.
func (h *history) settle() error {
	h.lasting.Wait()
	h.heal()
	h.stick.set(func() { h.stick.absent = false })
	if h.isRough {
		if err := h.checkRecovery(); err != nil {
			h.apps[0].fail("%v", err)
		}
	}

	for _, a := range h.apps {
		a.set(func() { a.quiet = true })
	}
	time.Sleep(2*historyHold + 3*time.Second)
	if err := h.checkCommandAfterIdleTime(); err != nil {
		h.apps[0].fail("%v", err)
	}
	h.stick.send(1) // a final word reveals any missing ones before it
	time.Sleep(time.Second)

	a := h.apps[0]
	a.mu.Lock()
	p, isTerminal := a.port.(terminalPort)
	// With HangupNever, a port that stays open may still have lost its session.
	hadOneSession := a.uses == 0 && h.hangup != use.HangupNever
	a.mu.Unlock()
	if isTerminal && h.isZigbee && !h.isGateway {
		if p.isBack.Load() && !p.current().View().Over {
			a.fail("still connected after its Zigbee stick was replugged, want a hang-up")
		}
	}

	for _, a := range h.apps {
		a.set(func() { a.wanted = false })
	}
	time.Sleep(historyHold + 3*time.Second)
	synctest.Wait()

	h.stick.mu.Lock()
	defer h.stick.mu.Unlock()
	for _, a := range h.apps {
		if err := a.compare(h.stick.got[a.who], hadOneSession && !h.hasRival); err != nil {
			return err
		}
	}

	for _, text := range h.wantsTold {
		if !strings.Contains(h.logText(), text) {
			return fmt.Errorf("no incident says %q", text)
		}
	}
	if h.isGateway && strings.Contains(h.logText(), "unplugged or had failed") && !h.restarts {
		return errors.New("an incident blames the stick behind a gateway")
	}
	return nil
}

// compare checks the words that the device received from the app. knowsAll means that the app had a single
// session, and so was notified of every loss.
func (a *app) compare(got []uint16, knowsAll bool) error {
	lossless := a.h.lossless
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.err != nil {
		return a.err
	}
	if err := errors.Join(a.checkAges(), a.checkFreshWords()); err != nil {
		return err
	}

	there := map[uint16]bool{}
	for i, n := range got {
		if i > 0 && n <= got[i-1] {
			return fmt.Errorf("the device got word %d of app %d after word %d", n, a.who, got[i-1])
		}
		there[n] = true
	}

	missing := 0
	for _, n := range a.written {
		if !there[n] {
			missing++
		}
	}

	// A gateway's socket may lose the bytes of a program that has left. Then only the owner can count them.
	// The same applies to an unplugged stick, if the program closes just as its stream breaks.
	mayMissReport := a.h.isGateway || (a.h.hides && !a.h.keepsPortOpen())
	toDevice, lost := a.told.toDevice, a.lost
	if atOwner := a.h.atOwner.toDevice; mayMissReport && !knowsAll {
		toDevice.bytes, toDevice.counted, lost = toDevice.bytes+atOwner.bytes, toDevice.counted+atOwner.counted, lost+uint64(atOwner.bytes)
	}

	switch {
	case lossless && missing > 0:
		return fmt.Errorf("app %d: %d of %d words are missing in a lossless history", a.who, missing, len(a.written))
	case lossless && (a.gaps > 0 || a.lost > 0):
		return fmt.Errorf("app %d: %d gaps and %d lost bytes are reported in a lossless history", a.who, a.gaps, a.lost)
	case lossless && a.h.atOwner != gaps{}:
		return fmt.Errorf("the owner reports the gaps %+v in a lossless history", a.h.atOwner)
	case uint64(missing) > lost && (!a.h.isGateway || toDevice.unknown == 0):
		return fmt.Errorf("app %d: %d words are missing, but only %d bytes count as lost: %+v", a.who, missing, lost, toDevice)
	case !toDevice.covers(missing):
		return fmt.Errorf("app %d: %d words are missing, but the gaps cover only %+v", a.who, missing, toDevice)
	case !a.told.fromDevice.covers(a.missed):
		return fmt.Errorf("app %d: %d words from the device are missing, but the gaps cover only %+v", a.who, a.missed, a.told.fromDevice)
	case !a.h.hides && a.told.fromDevice.unknown+toDevice.unknown > 0:
		return fmt.Errorf("app %d: a gap has an unknown size, although the agents could count it", a.who)
	case lossless && a.who == 0 && a.uses != 1:
		return fmt.Errorf("app 0 opened the device %d times in a lossless history, want once", a.uses)
	case lossless && a.who == 0 && len(a.written) == 0:
		return errors.New("app 0 wrote nothing in a lossless history")
	}
	return nil
}
