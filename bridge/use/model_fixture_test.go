package use_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
)

const ms = time.Millisecond

// dice makes the choices of one random scene.
type dice struct{ *rand.Rand }

func newDice(seed uint64) dice { return dice{rand.New(rand.NewPCG(seed, 0))} }

func (d dice) between(low, high time.Duration) time.Duration {
	return (low + time.Duration(d.Int64N(int64(high-low)))).Round(ms)
}

func (d dice) oneIn(n int) bool { return d.IntN(n) == 0 }

func oneOf[T any](d dice, choices ...T) T { return choices[d.IntN(len(choices))] }

// equipment describes a model's device and link.
type equipment struct {
	IsModbus bool
	Think    time.Duration // from a request to its response
	Pause    time.Duration // in the middle of each response, as behind a slow gateway
	Echoes   bool          // the adapter returns each request first, as some RS-485 adapters do
	Ending   string        // the form of a SCPI response; see response

	RoundTrip time.Duration
	Wander    time.Duration // the round trip slowly rises by this much, and falls again
	IsOld     bool          // the owner has no fences, like version 0.12.0
}

func randomEquipment(d dice) equipment {
	e := equipment{
		IsModbus: d.oneIn(2), Think: d.between(5*ms, oneOf(d, 100*ms, 300*ms, 4*time.Second)), Pause: oneOf(d, 0, 0, 16*ms, 300*ms),
		RoundTrip: oneOf(d, 2*ms, 30*ms, 150*ms, 600*ms), Wander: oneOf(d, 0, 0, 120*ms),
	}
	if e.IsModbus {
		e.Echoes = d.oneIn(4)
	} else {
		e.Ending = oneOf(d, "line", "line", "return", "prompt", "block")
	}
	return e
}

// longest returns the longest time from a request to the end of its response, without a fault.
func (e equipment) longest() time.Duration { return e.RoundTrip + e.Wander + e.Think + e.Pause + 10*ms }

// The kinds of request. Each has a number, so no two are alike.
const (
	reads = iota
	writes
	isIgnored // the device does not respond
)

func (e equipment) request(kind, n int) []byte {
	if e.IsModbus {
		return [...][]byte{request(3, uint16(n)), request(6, uint16(n)), request(4, uint16(n))}[kind]
	}
	return fmt.Appendf(nil, [...]string{"MEAS? %04d\n", "VOLT %04d;*OPC?\n", "TYPO? %04d\n"}[kind], n)
}

// response returns the pieces of the response to a request, without an echo.
func (e equipment) response(q []byte) [][]byte {
	switch {
	case e.IsModbus && q[1] == 4, q[0] == 'T':
		return nil
	case e.IsModbus:
		whole := modbusUnit(q)
		return [][]byte{whole[:3], whole[3:]}
	}

	n := q[5:10]
	ends := map[string][][]byte{
		"line": {[]byte("\n")}, "return": {[]byte("\r")}, "prompt": {[]byte("\r\n"), []byte("=>\r\n")}, "block": {[]byte(",#13\n\n\n"), []byte("\n")},
	}[e.Ending]
	return append([][]byte{[]byte("+"), slices.Concat(n, ends[0])}, ends[1:]...)
}

// model is a generic adapter without options, its device, a link, and one program with its agent.
type model struct {
	*busFixture
	equipment
	*input
	rule   profile.Rule
	kind   string
	memory *use.Memory
	// measured is the round trip that the mesh reports to the next use. Without it, a slow open counts as an outage.
	measured time.Duration

	mu        sync.Mutex
	heard     []event // the device's requests, or anything else that it has taken for one
	said      []event
	busyUntil time.Time
	overlaps  int // the number of requests that came while a response was due

	// agent guards the fields of the program's agent.
	agent   sync.Mutex
	use     *use.Use // nil while the agent is stopped
	stop    context.CancelCauseFunc
	backlog []byte // what the program has written since
	totals  use.Totals
	hangUp  error
	reports []use.Incident
}

type event struct {
	at   time.Time
	data []byte
}

// onModel runs a test whose program has a port of the given kind, "pty" or "tcp".
func onModel(t *testing.T, e equipment, rule profile.Rule, kind string, test func(t *testing.T, m *model)) {
	rule.Match = busRule().Match
	onBus(t, rule, func(t *testing.T, w *busFixture) {
		m := &model{busFixture: w, equipment: e, input: &input{changed: make(chan struct{})}, rule: rule, kind: kind}
		m.connect()
		m.Set(func() { m.Incarnation = 7 })
		m.restartOwner(0)
		m.startAgent(nil, 0)
		time.Sleep(5 * time.Second)

		test(t, m)
		time.Sleep(10 * time.Second) // for the device's last response
		if t.Failed() {
			t.Logf("the program has a %s; %+v", kind, e)
		}
	})
}

// connect puts the link between the two agents.
func (m *model) connect() {
	began := time.Now()
	half := func() time.Duration {
		phase := time.Since(began) % (6 * time.Second)
		return (m.RoundTrip + m.Wander*min(phase, 6*time.Second-phase).Truncate(ms)/(3*time.Second)) / 2
	}

	m.Set(func() {
		m.Serve = func(conn net.Conn) {
			near, far := net.Pipe()
			var fromConsumer, fromOwner io.Reader = conn, near
			if m.IsOld {
				fromConsumer, fromOwner = withoutFences(conn), withoutFences(near)
			}
			m.Running.Go(func() { bridgetest.CopyQueued(near, fromConsumer, half) })
			m.Running.Go(func() { bridgetest.CopyQueued(conn, fromOwner, half) })
			_ = m.Publisher.Serve(m.Ctx, stalling{far, m.busFixture}, identity.NodeID{1})
		}
	})
}

// withoutFences makes the owner of a stream behave like one that knows no fences, silences or early bytes.
func withoutFences(stream io.Reader) io.Reader {
	frames := link.NewFrameReader(stream)
	return bridgetest.ReadFunc(func(p []byte) (int, error) {
		f, err := frames.Next()
		if err != nil {
			return 0, err
		}

		frame := append(binary.BigEndian.AppendUint16([]byte{byte(f.Type)}, uint16(len(f.Payload))), f.Payload...)
		switch f.Type {
		case session.TypeOpen:
			open, _ := session.ParseOpen(f.Payload)
			open.Fences = false
			open.Early = nil
			frame, err = session.AppendOpen(nil, open)
		case session.TypeAccept:
			accept, _ := session.ParseAccept(f.Payload)
			accept.HasFences = false
			accept.Ticket = nil
			frame, err = session.AppendAccept(nil, accept)
		case session.TypeControl:
			body := frame[session.HeaderSize+8:]
			copy(body, bytes.Replace(body, []byte{1, 0x18, byte(session.KindFence)}, []byte{1, 0x18, 99}, 1))
		}
		return copy(p, frame), err
	})
}

// serve runs the device on a port. A Modbus unit ends a frame at a silence, and an instrument at a newline.
func (m *model) serve(port *bridgetest.Port) {
	context.AfterFunc(m.Ctx, func() { port.Unplug(bridgetest.ErrUnplugged) }) // the owner may never have opened it
	m.Running.Go(func() {
		for buf := make([]byte, 4096); ; {
			n, err := port.ToDevice.Read(buf)
			if err != nil {
				return
			}

			at := time.Now()
			time.Sleep(2 * ms)
			more, _ := bridgetest.ReadExactly(port.ToDevice, port.ToDevice.Len())
			if frame := slices.Concat(buf[:n], more); m.IsModbus {
				m.hear(event{at, frame})
			} else {
				for line := range bytes.Lines(frame) {
					m.hear(event{at, line})
				}
			}
		}
	})
}

func (m *model) hear(q event) {
	var pieces [][]byte
	if isRequest := (m.IsModbus && len(q.data) == 8) || (!m.IsModbus && len(q.data) > 10); isRequest {
		pieces = m.response(q.data)
	}

	m.mu.Lock()
	m.heard = append(m.heard, q)
	m.Logger("device").Debug("request", "data", q.data)
	begins := q.at
	if !q.at.After(m.busyUntil) {
		m.overlaps++
		m.Logger("device").Debug("overlap")
		begins = m.busyUntil
	}
	if pieces != nil {
		m.busyUntil = begins.Add(m.Think + m.Pause + time.Duration(len(pieces)-2)*4*ms)
	}
	m.mu.Unlock()

	if m.Echoes {
		m.say(q.data)
	}
	m.Running.Go(func() {
		for i, piece := range pieces {
			time.Sleep([]time.Duration{time.Until(begins.Add(m.Think)), m.Pause, 4 * ms}[i])
			m.say(piece)
		}
	})
}

// say makes the device send p. Without a port, it is lost.
func (m *model) say(p []byte) {
	m.Logger("device").Debug("response", "data", p)
	m.mu.Lock()
	m.said = append(m.said, event{time.Now(), p})
	m.mu.Unlock()

	var port *bridgetest.Port
	m.Set(func() { port = m.port })
	_, _ = port.FromDevice.Write(p)
}

// newPort connects the device to the port that the owner opens next.
func (m *model) newPort() {
	port := bridgetest.NewPort()
	m.Set(func() {
		m.Ports[bridgetest.Zwave.Path] = port
		m.port = port
	})
	m.serve(port)
}

// The faults block for their length.

func (m *model) stallLink(d time.Duration) {
	m.stall(d)
	time.Sleep(d)
}

func (m *model) cutLink(d time.Duration) {
	m.Set(func() { m.Down = true })
	m.Cut()
	time.Sleep(d)
	m.Set(func() { m.Down = false })
}

func (m *model) cutSilently(d time.Duration) {
	m.Set(func() { m.Silent = true })
	m.Freeze()
	time.Sleep(d)
	m.Set(func() { m.Silent = false })
	m.Cut()
}

func (m *model) replugAdapter(d time.Duration) {
	m.Unplug()
	time.Sleep(d)
	m.newPort()
	m.Plug(bridgetest.Zwave)
}

func (m *model) restartOwner(d time.Duration) { m.replaceOwner(func() { time.Sleep(d) }) }

// replaceOwner stops the owner, and starts the next one when meanwhile has returned.
func (m *model) replaceOwner(meanwhile func()) {
	m.RestartOwnerWith(func() publish.Config {
		meanwhile()
		m.newPort()
		return publish.Config{Policy: profile.Policy{Rules: []profile.Rule{m.rule}}}
	})
}

func (m *model) crashOwner(d time.Duration) {
	var stored publish.EarlyOpens
	m.Set(func() { m.Down, stored = true, m.EarlyOpens })
	m.Cut()
	m.replaceOwner(func() {
		m.Set(func() { m.EarlyOpens = stored })
		time.Sleep(d)
	})
	m.Set(func() { m.Down = false })
}

// cutPower switches the device's host off, and the device with it.
func (m *model) cutPower(d time.Duration) {
	m.Set(func() { m.Incarnation += 2 })
	m.crashOwner(d)
}

func (m *model) restartConsumer(d time.Duration) {
	m.agent.Lock()
	u, stop := m.use, m.stop
	m.use = nil
	m.agent.Unlock()

	stoppedAt := time.Now()
	stop(use.ErrShutdown)
	u.Wait()
	if m.hungUp() != nil {
		return
	}

	saved, totals := u.Save(), u.View().Totals
	m.agent.Lock()
	m.totals.Add(totals)
	m.agent.Unlock()
	time.Sleep(d)
	saved.Born -= d // it is on the real clock
	m.startAgent(saved, time.Since(stoppedAt))
}

// startAgent starts the program's use. The backlog has waited for the given time.
func (m *model) startAgent(from *use.Saved, waited time.Duration) {
	m.memory = use.NewMemory(session.TakeNormal)
	m.startUse(from, waited)
}

func (m *model) startUse(from *use.Saved, waited time.Duration) {
	var sink link.Sink = m.input
	if m.kind == "pty" {
		sink = terminal{m.input}
	}

	config := m.Uses(1, session.DefaultHold)
	resolve, measured := config.Resolve, m.measured
	config.Resolve = func(ctx context.Context, query string) (use.Target, error) {
		target, err := resolve(ctx, query)
		target.RoundTrip = measured
		return target, err
	}
	config.Report = func(i use.Incident) {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.reports = append(m.reports, i)
	}
	o := use.Options{Device: busName, Kind: m.kind, Program: "the program", Hangup: use.HangupAuto, SurvivesRestart: true}
	u := use.New(&config, m.Logger("consumer"), sink, m.memory, o)
	if from != nil {
		if err := u.Resume(from); err != nil {
			m.T.Error(err)
		}
	}

	ctx, stop := context.WithCancelCause(m.Ctx)
	u.Start(ctx, &m.Running, func(err error) {
		m.agent.Lock()
		defer m.agent.Unlock()
		if context.Cause(ctx) != use.ErrShutdown {
			m.hangUp = err
		}
	})

	m.agent.Lock()
	defer m.agent.Unlock()
	if len(m.backlog) > 0 {
		_, _ = u.SendStamped(m.backlog, u.Clock.Now().AddOutageAge(waited).Dated(waited))
	}
	m.use, m.stop, m.backlog = u, stop, nil
}

// write is the program's write. It blocks while its output is paused.
func (m *model) write(p []byte) {
	m.await(time.Now().Add(time.Minute), func() bool { return !m.isPaused })
	m.Logger("program").Debug("write", "data", p)
	m.agent.Lock()
	u := m.use
	if u == nil {
		m.backlog = append(m.backlog, p...)
	}
	m.agent.Unlock()

	if u != nil {
		_, _ = u.SendStamped(p, u.Clock.Now())
	}
}

func (m *model) hungUp() error {
	m.agent.Lock()
	defer m.agent.Unlock()
	return m.hangUp
}

// gaps returns the number of gaps that the program's host has counted.
func (m *model) gaps() int {
	m.agent.Lock()
	defer m.agent.Unlock()
	if m.use == nil {
		return m.totals.Gaps
	}
	return m.totals.Gaps + m.use.View().Gaps
}

// timesHeard returns how often the device has got q as a request of its own.
func (m *model) timesHeard(q []byte) (n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, e := range m.heard {
		if bytes.Equal(e.data, q) {
			n++
		}
	}
	return n
}

// expected returns what the program reads for a request through a cable.
func (m *model) expected(q []byte) []byte {
	if m.Echoes {
		return slices.Concat(q, slices.Concat(m.response(q)...))
	}
	return slices.Concat(m.response(q)...)
}
