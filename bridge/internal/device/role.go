package device

import (
	"context"
	"log/slog"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/link"
	"github.com/serialspan/serialspan/bridge/session"
)

// role is what a lease does with bytes and controls. It is chosen when the lease begins, and never
// changes. As a link.Sink it takes what the consumer sends.
type role interface {
	link.Sink
	link.ArrivalObserver
	// start prepares the port for the new session, which is not among the leases yet. The gate is held.
	start(open session.Open, log *slog.Logger)
	// accept completes the answer to an OPEN, also to one that resumes the session.
	accept(open session.Open, a *session.Accept)
	// fromDevice takes bytes of the device. All roles get the same p, so none may change or keep it.
	// Only the pump calls it, and the device waits while it blocks.
	fromDevice(p []byte)
	// observe takes any other event of the port. It must not block.
	observe(e capture.Event)
	// portLost says that the port was lost.
	portLost()
	// noteOthersWaiting says that another consumer wants the device.
	noteOthersWaiting()
	// minHold is how long the session must outlive its stream; 0: as the rule says.
	minHold() time.Duration
	// whyIncompatible returns why the role can't go on under w; "" if it can.
	whyIncompatible(spec *Want) string
	// stop ends the role, after the link was closed. Then the port gets nothing more from it.
	stop(why session.Code)
}

// roleFor returns the role of a new lease.
func (p parts) roleFor(l *lease, open session.Open) role {
	r, spec := reader{parts: p, lease: l}, p.spec()
	switch {
	case isReplay(open):
		return &replayer{reader: r, since: time.Duration(open.SinceMillis) * time.Millisecond, done: make(chan struct{})}
	case isMonitor(open):
		return &monitor{r}
	case spec.isModbus():
		return newMaster(r)
	case open.ReadOnly:
		return &r
	case open.Assist != session.AssistNone && !spec.isShared():
		return newZWaveAssistant(newWriter(r), open.Assist)
	case open.Zigbee && whyNoZigbeeAssist(spec) == "":
		return newZigbeeAssistant(newWriter(r))
	case spec.Kind == "zigbee" && whyNoZigbeeAssist(spec) == "":
		return &zigbeeWriter{writer: newWriter(r)}
	}
	return newWriter(r)
}

func isMonitor(open session.Open) bool { return open.ReadOnly && open.Kind == capture.SessionKind }

// isReplay reports whether an OPEN asks for the history.
func isReplay(open session.Open) bool { return isMonitor(open) && open.SinceMillis > 0 }

// otherProtocol ends the sessions that began before the rule made the device a Modbus bus, or the reverse.
const otherProtocol = "the protocol in the device's rule has changed"

// reader is the role of a consumer that reads along. It slows nobody down, and nothing from it
// reaches the port. The other roles embed it, and replace what they do otherwise.
type reader struct {
	parts
	lease *lease
}

// A reader drops what its consumer writes, which breaks the promise of its OPEN.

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

// Apply counts the consumer's gaps, and ignores all other controls.
func (r *reader) Apply(_ context.Context, c session.Control) {
	if c.Kind == session.KindGap {
		r.log.Warn("consumer lost bytes for the device", "node", r.lease.peer, "lost", c.Lost, "unknown", c.Unknown)
		r.lease.countLost(incident.ToDevice, c.Lost)
		r.history.Add(capture.Event{Kind: capture.Gap, Direction: capture.ToDevice, Lost: c.Lost, Unknown: c.Unknown})
	}
}

// start leaves the port as the last writer has left it: its line settings, its outputs and its buffers.
func (r *reader) start(session.Open, *slog.Logger) {}

func (r *reader) purgeInput(log *slog.Logger) {
	if port := r.slot.Current(); port != nil {
		if err := port.PurgeInput(); err != nil {
			log.Warn("input not purged", "err", err)
		}
		r.record(capture.Event{Kind: capture.Purge, Bits: session.PurgeReceive})
	}
}

func (r *reader) whyIncompatible(spec *Want) string {
	if spec.isModbus() {
		return otherProtocol
	}
	return ""
}

// fromDevice gives the consumer what fits into its window. If it missed bytes before, a gap is announced
// first.
func (r *reader) fromDevice(p []byte) {
	l := r.lease
	if missed := l.missed.Load(); missed > 0 {
		// Wait for a quarter of the window, so that there are a few large gaps and not
		// many small ones.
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
