package device

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/modbus"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
)

// legacyRequestTimeout is how long a request of an older consumer may wait: it does not say that itself.
const legacyRequestTimeout = session.DefaultHold

// master is the role of a lease on a Modbus bus. It queues the consumer's requests, and
// keeps everything else from the port, which all consumers share.
type master struct {
	reader
	// numbered: the latest OPEN had session.Open.Modbus, so requests come as controls. Otherwise
	// the consumer is of an older version, and they come as bytes.
	numbered atomic.Bool

	// Guarded by bus.mu.
	splitter modbus.Splitter
	timer    *time.Timer // for the splitter's deadline
	stopped  bool
}

func newMaster(r reader) *master {
	m := &master{reader: r}
	m.timer = time.AfterFunc(time.Hour, func() { m.split(nil) })
	m.timer.Stop()
	return m
}

// start gives the port the rule's settings. It purges nothing: the input may be another consumer's answer.
func (m *master) start(open session.Open, log *slog.Logger) {
	m.bus.noteLine(open.Line)
	m.settings.prepareLine(session.Open{}, log)
	if !m.lease.readOnly {
		m.signals.restore(session.Open{}, log) // a program may have dropped the outputs before the rule named the protocol
	}
}

func (m *master) accept(open session.Open, a *session.Accept) {
	a.Raises = 0
	m.numbered.Store(open.Modbus)
	if open.Modbus {
		a.Modbus = true
		a.ClockMillis = m.clock()
		config := m.spec().busConfig()
		a.BusMillis, a.BusBits = describeBus(config)
		if crashed := m.config.CrashedAt; config.Server && !crashed.IsZero() {
			a.WaitMillis = uint64(max(config.LateLimit()-time.Since(crashed), 0).Milliseconds())
		}
	}
}

// describeBus returns what consumers need for their deadlines, as in session.Accept.
func describeBus(c modbus.Config) (millis, bits uint64) {
	if c.UnitZero {
		bits |= session.BusUnitZero
	}
	if c.Server {
		bits |= session.BusServer
	}
	return uint64(max(c.AnswerTimeout().Milliseconds(), 1)), bits
}

// fromDevice does nothing: the bus sends each answer to the master that has asked.
func (m *master) fromDevice([]byte) {}

func (m *master) whyIncompatible(spec *Want) string {
	if !spec.isModbus() {
		return otherProtocol
	}
	return ""
}

func (m *master) clock() uint64 { return uint64(m.sessionClock(m.lease).Milliseconds()) }

func (m *master) TryWrite(p []byte) (int, error) { return m.Write(p) }

func (m *master) Write(p []byte) (int, error) {
	if !m.numbered.Load() {
		m.split(p)
	}
	return len(p), nil
}

// split queues the requests in the bytes of an older consumer.
func (m *master) split(p []byte) {
	m.bus.step(func(now time.Duration) {
		if m.stopped {
			return
		}
		requests, dropped := m.splitter.Split(now, p)
		m.addLegacy(now, requests)
		if at, ok := m.splitter.Deadline(); ok {
			m.timer.Reset(at - now)
		}
		m.notifyLostWrite(dropped)
	})
}

// addLegacy queues requests of an older consumer. bus.mu is held.
func (m *master) addLegacy(now time.Duration, requests [][]byte) {
	for _, frame := range requests {
		m.add(now, modbus.Request[*master]{From: m, Frame: frame, Until: now + legacyRequestTimeout})
	}
}

func (m *master) notifyLostWrite(n int) {
	if n > 0 {
		m.lease.notifyLostWrite(uint64(n))
	}
}

// ControlArrived queues a request at once, since its time runs.
func (m *master) ControlArrived(c session.Control) {
	frame := []byte(c.Frame)
	if c.Kind != session.KindRequest {
		return
	}
	m.bus.step(func(now time.Duration) {
		switch {
		case m.stopped:
		case len(frame) == 0:
			m.bus.queue.Cancel(now, func(r modbus.Request[*master]) bool { return r.From == m && r.Number == c.Replaces })
		case modbus.IsFrame(frame):
			until := now + min(millis(c.Millis, session.MaxAnswerWithin), millis(c.ClockMillis, session.MaxSince)-m.sessionClock(m.lease))
			if until > now {
				until = min(until+millis(c.Mask, session.MaxAnswerWithin), now+session.MaxAnswerWithin)
			}
			m.add(now, modbus.Request[*master]{From: m, Client: c.Client, Number: c.Number, Replaces: c.Replaces, Frame: frame, Until: until, Hurry: m.hurry(now, c)})
		}
	})
}

// hurry returns modbus.Request.Hurry. libmodbus does not skip a Modbus TCP answer that comes after its
// timeout, so all its later reads fail. That timeout is often 1 s, as the rule's default is.
func (m *master) hurry(now time.Duration, c session.Control) time.Duration {
	const within, maxRoundTrip = 970 * time.Millisecond, 100 * time.Millisecond
	if config := m.bus.queue.Config; c.Bits&session.RequestHurry == 0 || config.Timeout != 0 || config.Server {
		return 0
	}
	stats, _ := m.lease.link.View()
	return now + within - min(stats.RoundTrip, maxRoundTrip)
}

// millis returns n milliseconds, but no more than limit.
func millis(n uint64, limit time.Duration) time.Duration {
	return time.Duration(min(n, uint64(limit.Milliseconds()))) * time.Millisecond
}

// add queues a request, if the consumer may send it. bus.mu is held.
func (m *master) add(now time.Duration, r modbus.Request[*master]) {
	if !m.lease.readOnly || modbus.IsRead(r.Frame) {
		m.bus.queue.Add(now, r)
		return
	}
	m.bus.counts.of(r.Frame[0]).Refused++
	if m.bus.queue.Config.IsBroadcast(r.Frame) {
		m.respond(modbus.Result[*master]{Request: r, Outcome: modbus.Broadcast})
	} else {
		m.respond(modbus.Result[*master]{Request: r, Answer: modbus.Exception(r.Frame, modbus.IllegalFunction)})
	}
}

// respond tells the consumer the end of its request. A consumer without room for it has not read
// for so long that its program waits no more. bus.mu is held.
func (m *master) respond(r modbus.Result[*master]) {
	switch to := m.lease.link; {
	case m.stopped:
	case r.Number != 0:
		c := session.Control{Kind: session.KindAnswer, Number: r.Number, Frame: session.ModbusFrame(r.Answer), ClockMillis: m.clock()}
		c.Millis, c.Mask = describeBus(m.bus.queue.Config)
		switch {
		case r.Wait > 0:
			c.Bits = session.AnswerUnsent | session.AnswerFinal
			c.WaitMillis = uint64(r.Wait.Milliseconds())
		case r.Outcome == modbus.Cancelled:
			c.Bits = session.AnswerCancelled
		case r.Outcome == modbus.Unsent && time.Since(m.bus.began) < r.Until:
			c.Bits = session.AnswerUnsent | session.AnswerFinal
		case r.Outcome == modbus.Unsent:
			c.Bits = session.AnswerUnsent
		}
		if r.IsDown {
			c.Bits |= session.AnswerDown
		}
		to.OfferControl(c)
	case r.Outcome == modbus.Unsent:
		m.notifyLostWrite(len(r.Frame))
	case len(r.Answer) <= to.Room():
		to.Offer(r.Answer)
	default:
		m.lease.countLost(incident.FromDevice, uint64(len(r.Answer)))
	}
}

// Apply refuses the controls that would change the port for all consumers.
func (m *master) Apply(ctx context.Context, c session.Control) {
	refused := session.Control{Kind: session.KindFailed, Cause: session.CauseRefused, Text: "the device is a Modbus bus, and only its rule can configure the port"}
	on, known := m.modem.state()
	on &= line.ModemOutputs
	switch c.Kind {
	case session.KindGap:
		m.reader.Apply(ctx, c)
	case session.KindLine:
		m.bus.noteLine(c.Line)
		now := m.settings.inForce()
		wanted, _ := line.Parse(c.Line) // zero if it is wrong
		if m.lease.frameless {
			wanted = wanted.WithFrameOf(now)
		}
		refused.Line = now.String()
		if wanted != now && !now.IsZero() {
			m.lease.sendResult(refused)
		}
	case session.KindModem:
		refused.Mask, refused.Bits = uint64(line.ModemOutputs), uint64(on)
		isExplicit := !c.AtClose && !c.AtOpen
		changesOutput := (c.Bits^uint64(on))&c.Mask != 0
		if known && isExplicit && changesOutput {
			m.lease.sendResult(refused)
		}
	case session.KindBreak, session.KindReset:
		m.lease.sendResult(refused)
	}
}

// stop removes the consumer's waiting requests. Writes of an application that has closed in good
// order stay, as a tty sends them after a close.
func (m *master) stop(why session.Code) {
	m.bus.step(func(now time.Duration) {
		m.stopped = true
		m.timer.Stop()
		last, _ := m.splitter.End()
		m.addLegacy(now, last)
		m.bus.queue.Cancel(now, func(r modbus.Request[*master]) bool {
			return r.From == m && (why != session.CodeNormal || modbus.IsRead(r.Frame))
		})
		m.bus.queue.Bequeath(now, m, nil) // all ended sessions have one turn together
	})
}
