package device

import (
	"context"
	"log/slog"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
)

// master is the role of a lease on a Modbus bus. It queues the consumer's requests. Nothing else from the consumer
// reaches the port, because all consumers share it.
type master struct {
	reader
	stopped bool // guarded by bus.mu
}

// start applies the rule's settings to the port. It does not purge the input, which may hold the response for
// another consumer.
func (m *master) start(open session.Open, log *slog.Logger) {
	m.bus.noteLine(open.Line)
	m.settings.prepareLine(session.Open{}, false, log)
	if !m.lease.readOnly {
		// A program may have switched the outputs off before the rule made the device a Modbus bus.
		m.signals.restore(session.Open{}, log)
	}
}

func (m *master) accept(_ session.Open, a *session.Accept) {
	a.Raises = 0
	a.Modbus = true
	a.ClockMillis = m.clock()
	config := m.spec().busConfig()
	a.BusMillis, a.BusBits = describeBus(config)
	if crashed := m.config.CrashedAt; config.Server && !crashed.IsZero() {
		a.WaitMillis = uint64(max(config.LateLimit()-time.Since(crashed), 0).Milliseconds())
	}
}

// describeBus returns the response timeout and the flags of the bus, encoded as in session.Accept. Consumers need
// them to compute their deadlines.
func describeBus(c modbus.Config) (millis, bits uint64) {
	if c.UnitZero {
		bits |= session.BusUnitZero
	}
	if c.Server {
		bits |= session.BusServer
	}
	return uint64(max(c.ResponseTimeout().Milliseconds(), 1)), bits
}

// fromDevice does nothing, because the bus sends each response to the master that made the request.
func (m *master) fromDevice([]byte) {}

func (m *master) whyIncompatible(spec *Spec) string {
	if !spec.isModbus() {
		return otherProtocol
	}
	return ""
}

func (m *master) clock() uint64 { return uint64(m.sessionClock(m.lease).Milliseconds()) }

func (m *master) TryWrite(p []byte) (int, error) { return m.Write(p) }

// Write discards p, because requests arrive as controls.
func (m *master) Write(p []byte) (int, error) { return len(p), nil }

func (m *master) notifyLostWrite(n int) {
	if n > 0 {
		m.lease.notifyLostWrite(uint64(n))
	}
}

// ControlArrived queues a request immediately, because the time until its deadline is already running.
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
			m.add(now, modbus.Request[*master]{
				From: m, Client: c.Client, Number: c.Number, Replaces: c.Replaces, Frame: frame, Until: until, Hurry: m.hurry(now, c),
			})
		}
	})
}

// hurry returns the value for modbus.Request.Hurry, so that the program learns within 1 s that a unit is silent.
// libmodbus does not skip a Modbus TCP response that arrives after its timeout, so all of its later reads fail.
// Its timeout is often 1 s, the same as the rule's default.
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

// add queues a request, if the consumer may send it. The caller holds bus.mu.
func (m *master) add(now time.Duration, r modbus.Request[*master]) {
	if !m.lease.readOnly || modbus.IsRead(r.Frame) {
		m.bus.queue.Add(now, r)
		return
	}
	m.bus.counts.of(r.Frame[0]).Refused++
	if m.bus.queue.Config.IsBroadcast(r.Frame) {
		m.respond(modbus.Result[*master]{Request: r, Outcome: modbus.Broadcast})
	} else {
		m.respond(modbus.Result[*master]{Request: r, Response: modbus.Exception(r.Frame, modbus.IllegalFunction)})
	}
}

// respond sends the result of a request to the consumer. If the session has no room, the result is dropped: the
// consumer has not read for so long that its program is no longer waiting. The caller holds bus.mu.
func (m *master) respond(r modbus.Result[*master]) {
	switch to := m.lease.link; {
	case m.stopped:
	case r.Number != 0:
		c := session.Control{Kind: session.KindAnswer, Number: r.Number, Frame: session.ModbusFrame(r.Response), ClockMillis: m.clock()}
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
	case len(r.Response) <= to.Room():
		to.Offer(r.Response)
	default:
		m.lease.countLost(incident.FromDevice, uint64(len(r.Response)))
	}
}

// Apply refuses the controls that would change the port for all consumers.
func (m *master) Apply(ctx context.Context, c session.Control) {
	refused := session.Control{
		Kind:  session.KindFailed,
		Cause: session.CauseRefused,
		Text:  "the device is a Modbus bus, and only its rule can configure the port",
	}
	on, known := m.modem.state()
	on &= line.ModemOutputs

	switch c.Kind {
	case session.KindGap:
		m.reader.Apply(ctx, c)

	case session.KindLine:
		m.bus.noteLine(c.Line)
		now := m.settings.inForce()
		wanted, _ := line.Parse(c.Line) // wanted is zero if the text is invalid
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

// stop removes the consumer's waiting requests. If the program closed normally, its writes stay queued, because a
// tty also sends them after a close.
func (m *master) stop(why session.Code) {
	m.bus.step(func(now time.Duration) {
		m.stopped = true
		m.bus.queue.Cancel(now, func(r modbus.Request[*master]) bool {
			return r.From == m && (why != session.CodeNormal || modbus.IsRead(r.Frame))
		})
		m.bus.queue.Transfer(now, m, nil) // all ended sessions share one turn on the bus
	})
}
