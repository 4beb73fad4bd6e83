package device

import (
	"context"
	"sync/atomic"

	"github.com/serialspan/serialspan/bridge/internal/stream/deadline"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
)

// A program keys a transmitter by switching on a line that rests off. If that program dies, a cable's close releases the
// transmitter. A session's end normally leaves the lines alone, because a change resets many boards. So only a session
// that ends with a keyed line switches them off.

// keyedOutputs holds the outputs that ended sessions have left keyed. They wait there for the driver's last bytes, or
// for the other programs of a shared device. It is safe for concurrent use.
type keyedOutputs struct{ lines atomic.Uint32 }

func (k *keyedOutputs) add(outputs line.ModemLines) { k.lines.Or(uint32(outputs)) }
func (k *keyedOutputs) isEmpty() bool               { return k.lines.Load() == 0 }
func (k *keyedOutputs) take() line.ModemLines       { return line.ModemLines(k.lines.Swap(0)) }

// reopenKey recognises a program that opens its port for each transmission, as Hamlib does. Its lines rest off while the
// port is closed. After the open, it asks for one line, and switches the other off.
type reopenKey struct {
	hasClosed bool            // a close has switched the outputs off
	askedOn   line.ModemLines // the outputs that the program has asked for since its last open
}

// note records a signal, which sets the levels l.
func (k *reopenKey) note(c session.Control, l deadline.Levels) {
	if c.AtOpen || c.AtClose {
		k.hasClosed, k.askedOn = k.hasClosed || c.AtClose, 0
	} else {
		k.askedOn = k.askedOn&^l.Mask | l.On&l.Mask
	}
}

// keyed returns the keyed output, if there is one. actual holds the outputs that are on.
func (k *reopenKey) keyed(actual line.ModemLines) line.ModemLines {
	if !k.hasClosed || actual == line.ModemOutputs {
		return 0
	}
	return actual & k.askedOn
}

// keyed returns the outputs that the program has keyed, and that the end of its session would switch off.
func (s *lateSignals) keyed() line.ModemLines {
	g, actual := s.writer.signals, s.actual()
	return (s.outputs.Keyed(actual, g.outputsKeptOff()) | s.reopen.keyed(actual)) & g.outputsAtUnkey()
}

// noteKeyed must be called after the program has changed the outputs. It keeps a transmitter's session from lingering.
// A keyed DTR does not count, because many loggers begin with a long reset, and would lose the readings of an outage.
func (s *lateSignals) noteKeyed() { s.writer.lease.linger.isTransmitting.Store(s.keyed() == line.RTS) }

// unkeyer is a role that can leave an output keyed.
type unkeyer interface {
	// unkey is called after role.stop, when the lease is no longer listed.
	unkey(why session.CloseError)
}

func (w *writer) unkey(why session.CloseError) {
	g := w.signals
	if hasReportedClose := why.Code == session.CodeNormal && !why.HasDied && w.lease.frontend.ReportsClose; !hasReportedClose {
		g.keyed.add(w.late.keyed())
	}
	if g.keyed.isEmpty() {
		return
	}

	if why.Code == session.CodeShuttingDown {
		g.releaseKeyed(g.outputsAtStop())
		return
	}
	if w.leases.closeReason() != nil { // the device is withdrawn, so its port is about to be closed
		g.releaseKeyed(g.outputsAtUnkey())
		return
	}
	w.leases.spawn(func() {
		if port := w.slot.Current(); port != nil { // the transmitter must still send the program's last bytes
			_ = w.settings.drain(context.Background(), port, whileSending, nobodyWaits, impatient) // gives up on a stalled port
		}

		w.leases.gate <- struct{}{} // a starting session sets the outputs itself
		defer func() { <-w.leases.gate }()
		g.releaseKeyed(g.outputsAtUnkey())
	})
}

// releaseKeyed switches these outputs off if no program has the device open, and if that releases every keyed output.
// They go off together, because RTS alone holds an ESP32 in reset.
func (g *signals) releaseKeyed(outputs line.ModemLines) {
	if g.leases.hasOpenWriter() {
		return
	}
	if keyed := g.keyed.take() & g.actual(); keyed == 0 || keyed&^outputs != 0 {
		return
	}

	g.log.Info("session ended with DTR or RTS keyed, switching them off")
	steps, _ := g.stepsOf(session.Control{Kind: session.KindModem, Mask: uint64(outputs)}) // fails only for a reset
	ctx, cancel := context.WithTimeout(context.Background(), profile.MaxRun)               // a user's recipe may be running
	defer cancel()
	if err := g.run(ctx, steps, new(atomic.Bool), nil); err != nil {
		g.log.Warn("signal failed", "err", err)
	}
}

// outputsKeptOff returns the outputs that a user, the rule or the profile has switched off. With "hupcl: off" there are
// none, because a close then changes nothing.
func (g *signals) outputsKeptOff() line.ModemLines {
	if g.spec().Rule.HUPCL == line.DriveOff || !g.modem.mayExist() {
		return 0
	}
	return line.ModemOutputs &^ g.outputsAtOpen()
}

// outputsAtUnkey returns the outputs that go off when a session ends with one of them keyed.
func (g *signals) outputsAtUnkey() line.ModemLines { return g.outputsKeptOff() | g.outputsAtClose() }

// outputsAtStop is like outputsAtUnkey, for a stop of this agent. That may be a restart, which must not reset a board. So
// DTR stays on, unless the next agent would switch it off anyway.
func (g *signals) outputsAtStop() line.ModemLines {
	return g.outputsKeptOff() | g.outputsAtClose()&line.RTS
}
