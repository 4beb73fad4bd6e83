package use_test

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// A site's only Modbus unit is 1. It never responds to a request for absentRegister.
const absentUnit, absentRegister = 9, 0xdead

// site is a generic adapter with a simulated device, and a link that can stall or break.
type site struct {
	*busFixture
	memory *use.Memory

	mu      sync.Mutex
	think   time.Duration               // how long the device needs for a response
	once    time.Duration               // replaces think for the next response, if it is longer
	respond func(request []byte) []byte // nil responses are not sent
	heard   [][]byte
}

// onSite runs a test with a device that has no options, unless the rule has some.
func onSite(t *testing.T, rule profile.Rule, respond func(request []byte) []byte, test func(t *testing.T, s *site)) {
	rule.Match = busRule().Match
	onBus(t, rule, func(t *testing.T, w *busFixture) {
		s := &site{busFixture: w, memory: use.NewMemory(session.TakeNormal), think: 20 * time.Millisecond, respond: respond}
		s.serve()
		test(t, s)
		time.Sleep(10 * time.Second) // for the device's last response
	})
}

// serve runs the device on the present port. Requests are Modbus frames of 8 bytes, or lines.
func (s *site) serve() {
	port := s.port
	context.AfterFunc(s.Ctx, func() { port.Unplug(bridgetest.ErrUnplugged) }) // the owner may never have opened it
	s.Running.Go(func() {
		var request []byte
		for b := make([]byte, 1); ; {
			if _, err := port.ToDevice.Read(b); err != nil {
				return
			}
			request = append(request, b[0])
			if isFrame := request[0] == 1 || request[0] == absentUnit; (isFrame && len(request) < 8) || (!isFrame && b[0] != '\n') {
				continue
			}

			s.mu.Lock()
			s.heard = append(s.heard, request)
			response, think := s.respond(request), max(s.think, s.once)
			s.once = 0
			s.mu.Unlock()
			if request = nil; response != nil {
				time.Sleep(think)
				_, _ = port.FromDevice.Write(response)
			}
		}
	})
}

func (s *site) setThink(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.think = d
}

func (s *site) delayNextResponse(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.once = d
}

// count returns how often the device has got a request, or any request if it is nil.
func (s *site) count(request []byte) (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, heard := range s.heard {
		if request == nil || bytes.Equal(heard, request) {
			n++
		}
	}
	return n
}

// outage breaks the link for d. It does not block.
func (s *site) outage(d time.Duration) {
	s.Set(func() { s.Down = true })
	s.Cut()
	s.Running.Go(func() {
		time.Sleep(d)
		s.Set(func() { s.Down = false })
	})
}

// setRoundTrip delays the streams that are opened from now on.
func (s *site) setRoundTrip(d time.Duration) {
	half := func() time.Duration { return d / 2 }
	s.setDelays(half, half)
}

// setDelays is like setRoundTrip, for delays that vary.
func (s *site) setDelays(toOwner, fromOwner func() time.Duration) {
	s.Set(func() {
		serve := s.Serve
		s.Serve = func(conn net.Conn) {
			near, far := net.Pipe()
			s.Running.Go(func() { bridgetest.CopyQueued(near, conn, toOwner) })
			s.Running.Go(func() { bridgetest.CopyQueued(conn, near, fromOwner) })
			serve(far)
		}
	})
}

// upload fills the queue of one host's uplink for 45 s, beginning after start. Filling and draining take ramp each.
// It returns the time at which the upload ends.
func (s *site) upload(start, ramp time.Duration, isAtOwner bool) (end time.Time) {
	const latency, queue = 15 * time.Millisecond, 700 * time.Millisecond
	began := time.Now().Add(start)
	end = began.Add(45 * time.Second)

	idle := func() time.Duration { return latency }
	busy := func() time.Duration {
		filled := max(0, min(time.Since(began), ramp, time.Until(end)))
		return latency + time.Duration(float64(queue)*filled.Seconds()/ramp.Seconds())
	}
	if isAtOwner {
		s.setDelays(idle, busy)
	} else {
		s.setDelays(busy, idle)
	}
	return end
}

// replug unplugs the adapter for d. It does not block.
func (s *site) replug(d time.Duration) {
	s.Unplug()
	s.Running.Go(func() {
		time.Sleep(d)
		port := bridgetest.NewPort()
		s.Set(func() {
			s.Ports[bridgetest.Zwave.Path] = port
			s.port = port
			s.serve()
		})
		s.Plug(bridgetest.Zwave)
	})
}

// say makes the device send something unasked.
func (s *site) say(text string) {
	var port *bridgetest.Port
	s.Set(func() { port = s.port })
	_, _ = port.FromDevice.Write([]byte(text))
}

func modbusUnit(q []byte) []byte {
	switch address := uint16(q[2])<<8 | uint16(q[3]); {
	case q[0] == absentUnit:
	case q[1] == 6:
		return q
	case address != absentRegister:
		return value(address)
	}
	return nil
}

// instrument answers "MEAS? 7" with "+7", and "Q7" with "=7". It acknowledges G-code, and ignores everything else.
func instrument(q []byte) []byte {
	if n, ok := bytes.CutPrefix(q, []byte("MEAS? ")); ok {
		return slices.Concat([]byte("+"), n)
	}
	if n, ok := bytes.CutPrefix(q, []byte("Q")); ok {
		return slices.Concat([]byte("="), n)
	}
	if q[0] == 'G' {
		return []byte("ok\n")
	}
	return nil
}

// protocol makes the numbered requests of a poller, and their right responses.
type protocol struct {
	respond           func([]byte) []byte
	request, response func(n int) []byte
}

func lines(format string) func(int) []byte {
	return func(n int) []byte { return fmt.Appendf(nil, format, n) }
}

var (
	modbusReads = protocol{modbusUnit, func(n int) []byte { return request(3, uint16(n)) }, func(n int) []byte { return value(uint16(n)) }}
	scpiQueries = protocol{instrument, lines("MEAS? %04d\n"), lines("+%04d\n")}
	// upsQueries is a protocol that the agent does not know.
	upsQueries = protocol{instrument, func(int) []byte { return []byte("Q230\n") }, func(int) []byte { return []byte("=230\n") }}
)

// input is the unread input of a program on a socket.
type input struct {
	mu       sync.Mutex
	data     []byte
	changed  chan struct{}
	isPaused bool
}

func (in *input) change(f func()) {
	in.mu.Lock()
	defer in.mu.Unlock()
	f()
	close(in.changed)
	in.changed = make(chan struct{})
}

// await waits until isDone returns true or the deadline has passed. It calls isDone with mu held.
func (in *input) await(deadline time.Time, isDone func() bool) {
	for {
		in.mu.Lock()
		done, changed := isDone(), in.changed
		in.mu.Unlock()
		if done {
			return
		}
		select {
		case <-changed:
		case <-time.After(time.Until(deadline)):
			return
		}
	}
}

func (in *input) Write(p []byte) (int, error) {
	in.change(func() { in.data = append(in.data, p...) })
	return len(p), nil
}

func (in *input) TryWrite(p []byte) (int, error)      { return in.Write(p) }
func (*input) SetWriteDeadline(time.Time) error       { return nil }
func (*input) Apply(context.Context, session.Control) {}
func (*input) Purge(uint64)                           {}

// terminal is the input of a program on a PTY.
type terminal struct{ *input }

func (t terminal) Unread() (n int, isBusy, isVisible bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.data), false, true
}

func (t terminal) TakeBack() (n int) {
	t.change(func() { n, t.data = len(t.data), nil })
	return n
}

func (t terminal) PauseOutput() (resume func(), ok bool) {
	t.change(func() { t.isPaused = true })
	return func() { t.change(func() { t.isPaused = false }) }, true
}

// program has a port open, and never flushes its input.
type program struct {
	*input
	site   *site
	use    *use.Use
	cancel context.CancelCauseFunc
	ended  chan error

	polls                int
	right, wrong, failed int
}

// open starts a program with the default hangup. kind is "pty" or "tcp".
func (s *site) open(kind string) *program {
	p := &program{input: &input{changed: make(chan struct{})}, site: s}
	p.start(use.Options{Kind: kind, Hangup: use.HangupAuto}, nil)
	return p
}

func (p *program) start(o use.Options, from *use.Saved) {
	var sink link.Sink = p.input
	if o.Kind == "pty" {
		sink = terminal{p.input}
	}

	s := p.site
	o.Device = busName
	o.Program = "the program"
	o.SurvivesRestart = true
	p.use = use.New(new(s.Uses(1, session.DefaultHold)), s.Logger("consumer"), sink, s.memory, o)
	if from != nil {
		if err := p.use.Resume(from); err != nil {
			s.T.Fatal(err)
		}
	}

	ctx, cancel := context.WithCancelCause(s.Ctx)
	ended := make(chan error, 1)
	p.cancel, p.ended = cancel, ended
	p.use.Start(ctx, &s.Running, func(err error) { ended <- err })
	synctest.Wait()
}

// restartAgent hands the program's use over to a new process, which starts after d.
func (p *program) restartAgent(d time.Duration) {
	p.cancel(use.ErrShutdown)
	p.use.Wait()
	saved := p.use.Save()
	time.Sleep(d)
	saved.Born -= d // it is on the real clock
	p.site.memory = use.NewMemory(session.TakeNormal)
	p.start(use.Options{Kind: p.use.Kind, Hangup: use.HangupAuto}, saved)
}

// upgradeAgent is like restartAgent, but the record lacks what version 0.12.0 did not store.
func (p *program) upgradeAgent() *program {
	p.cancel(use.ErrShutdown)
	p.use.Wait()
	saved := p.use.Save()
	saved.Dialogue.Writes, saved.Past.Power, saved.Past.StoppedAt = nil, 0, nil
	p.site.memory = use.NewMemory(session.TakeNormal)
	p.start(use.Options{Kind: p.use.Kind, Hangup: use.HangupAuto}, saved)
	return p
}

func (p *program) isHungUp() bool {
	synctest.Wait()
	return len(p.ended) > 0
}

func (p *program) write(request []byte) {
	p.await(time.Now().Add(time.Minute), func() bool { return !p.isPaused })
	_ = p.use.Send(request)
}

// read returns up to n bytes, as they arrive within the timeout.
func (p *program) read(n int, timeout time.Duration) (got []byte) {
	p.await(time.Now().Add(timeout), func() bool {
		taken := min(n-len(got), len(p.data))
		got, p.data = append(got, p.data[:taken]...), p.data[taken:]
		return len(got) == n
	})
	return got
}

// poll sends the next request, counts the result, and then rests.
func (p *program) poll(with protocol, timeout, rest time.Duration) {
	p.polls++
	want := with.response(p.polls)
	p.write(with.request(p.polls))
	switch got := p.read(len(want), timeout); {
	case bytes.Equal(got, want):
		p.right++
	case len(got) == 0, bytes.Equal(got, want[:1]): // as on a cable, the timeout can fall just after the first byte
		p.failed++
	default:
		p.wrong++
	}
	time.Sleep(rest)
}

func (p *program) pollFor(d time.Duration, with protocol, timeout, rest time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		p.poll(with, timeout, rest)
	}
}

// wantInStep fails unless the program has its port, has read nothing wrong, and gets a right value now.
func (p *program) wantInStep(with protocol) {
	t := p.site.T
	t.Helper()
	before := p.right
	p.poll(with, time.Second, 0)
	if p.isHungUp() || p.wrong > 0 || p.right == before {
		t.Errorf("hung up: %t; %d wrong values; the last one is right: %t; want false, 0 and true", p.isHungUp(), p.wrong, p.right > before)
	}
}
