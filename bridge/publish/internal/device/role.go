package device

import (
	"context"
	"log/slog"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/kinds"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/session"
)

// role determines how a lease handles bytes and controls. It is chosen when the lease begins, and never changes.
// As a link.Sink, it receives what the consumer sends.
type role interface {
	link.Sink
	link.ArrivalObserver
	// start prepares the port for the new session, whose lease has not been added yet. The caller holds the gate.
	start(open session.Open, log *slog.Logger)
	// accept fills in the role's fields of an ACCEPT. It is also called when the session is resumed.
	accept(open session.Open, a *session.Accept)
	// fromDevice handles bytes from the device. All roles get the same p, so none may modify or retain it. Only
	// the pump calls it, and the port is not read while it blocks.
	fromDevice(p []byte)
	// observe handles all other events of the port. It must not block.
	observe(e capture.Event)
	// portLost is called when the port was lost.
	portLost()
	// noteOthersWaiting is called when another consumer wants the device.
	noteOthersWaiting()
	// minHold returns the minimum hold time of the session, or 0 if the rule's hold time applies.
	minHold() time.Duration
	// whyIncompatible returns why the role cannot continue under spec, or "" if it can.
	whyIncompatible(spec *Spec) string
	// stop ends the role, after the link was closed. After stop returns, the role writes nothing more to the port.
	stop(why session.Code)
}

// roleFor returns the role of a new lease.
func (p parts) roleFor(l *lease, open session.Open) role {
	r, spec := reader{parts: p, lease: l}, p.spec()
	switch {
	case isReplay(open):
		return &replayer{reader: r, since: time.Duration(open.SinceMillis) * time.Millisecond, done: make(chan struct{})}
	case isMonitor(open):
		return &monitor{reader: r, isAdmin: l.peer == p.config.Self && !open.Unprivileged}
	case spec.isModbus():
		return &master{reader: r}
	case open.ReadOnly:
		return &r
	case open.Assist != session.AssistNone && !spec.isShared():
		return newZWaveAssistant(newAssistedWriter(r), open.Assist)
	case open.Zigbee && whyNoZigbeeAssist(spec) == "":
		return newZigbeeAssistant(newAssistedWriter(r))
	case kinds.Of(spec.Kind).IsZigbee && whyNoZigbeeAssist(spec) == "":
		return &zigbeeWriter{writer: newWriter(r)}
	}
	return newWriter(r)
}

func isMonitor(open session.Open) bool { return open.ReadOnly && open.Kind == capture.SessionKind }

// isReplay reports whether an OPEN asks for the history.
func isReplay(open session.Open) bool { return isMonitor(open) && open.SinceMillis > 0 }

// otherProtocol is the reason for ending a session when the rule turns the device into a Modbus bus, or the
// reverse.
const otherProtocol = "the protocol in the device's rule has changed"

// reader is the role of a read-only consumer. It never slows the device down, and nothing that it sends reaches
// the port. The other roles embed reader, and override the methods in which they differ.
type reader struct {
	parts
	lease *lease
}

// A read-only consumer should not write. If it does, the reader drops the bytes.

func (r *reader) TryWrite(p []byte) (int, error)       { return len(p), nil }
func (r *reader) Write(p []byte) (int, error)          { return len(p), nil }
func (r *reader) SetWriteDeadline(time.Time) error     { return nil }
func (r *reader) Purge(uint64)                         {}
func (r *reader) ControlArrived(session.Control)       {}
func (r *reader) accept(session.Open, *session.Accept) {}
func (r *reader) observe(capture.Event)                {}
func (r *reader) portLost()                            {}
func (r *reader) noteOthersWaiting()                   {}
func (r *reader) minHold() time.Duration               { return 0 }
func (r *reader) stop(session.Code)                    {}

// Apply counts the gaps that the consumer reports, and records a request to linger. It ignores all other controls.
func (r *reader) Apply(_ context.Context, c session.Control) {
	if c.Kind == session.KindLingers {
		r.lease.linger.purpose.Store(c.Bits)
	}
	if c.Kind == session.KindGap {
		r.log.Warn("consumer lost bytes for the device", "node", r.lease.peer, "lost", c.Lost, "unknown", c.Unknown)
		r.lease.countLost(incident.ToDevice, c.Lost)
		gap := capture.Event{Kind: capture.Gap, Direction: capture.ToDevice, Unknown: true}
		if r.spec().hasPublicInput() { // otherwise its size could be that of a password
			gap.Lost, gap.Unknown = c.Lost, c.Unknown
		}
		r.history.Add(gap)
	}
}

// start does nothing, so the port keeps the line settings, outputs and buffers that the last writer left.
func (r *reader) start(session.Open, *slog.Logger) {}

func (r *reader) purgeInput(log *slog.Logger) {
	if port := r.slot.Current(); port != nil {
		if err := port.PurgeInput(); err != nil {
			log.Warn("input not purged", "err", err)
		}
		r.record(capture.Event{Kind: capture.Purge, Bits: session.PurgeReceive})
	}
}

func (r *reader) whyIncompatible(spec *Spec) string {
	if spec.isModbus() {
		return otherProtocol
	}
	return ""
}

// fromDevice sends the consumer as much as fits into its buffer, and drops the rest. If bytes were dropped
// earlier, it reports a gap first.
func (r *reader) fromDevice(p []byte) {
	l := r.lease
	l.link.GrowBuffer()
	if missed := l.missed.Load(); missed > 0 {
		// Wait until a quarter of the window is free, so that there are a few large gaps instead of many small
		// ones.
		if l.link.Room() < r.config.Window/4 {
			l.missed.Add(uint64(len(p)))
			return
		}
		l.notifyLoss(session.Control{Kind: session.KindGap, Lost: missed})
		l.countLost(incident.FromDevice, missed)
		r.log.Warn("consumer is not reading, bytes from the device were dropped", "session", l.link.ID, "node", l.peer, "lost", missed)
		l.missed.Store(0)
	}
	l.missed.Add(uint64(len(p) - l.link.Offer(p)))
}
