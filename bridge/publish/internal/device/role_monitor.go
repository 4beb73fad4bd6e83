package device

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/session"
)

// monitor is the role of a consumer that receives the traffic in both directions, as records of package capture.
type monitor struct {
	reader
	isAdmin        bool        // a privileged user runs it on the device's host
	hasHiddenInput atomic.Bool // it has been sent hiddenInputNote
}

func (m *monitor) fromDevice(p []byte) { m.observe(capture.Event{Kind: capture.FromDevice, Data: p}) }

func (m *monitor) observe(e capture.Event) {
	if e.Kind == capture.ToDevice && !m.seesInput() {
		if m.hasHiddenInput.Swap(true) {
			return
		}
		e = capture.Event{Kind: capture.Note, Text: hiddenInputNote}
	}
	e.At = time.Since(m.lease.began)
	m.lease.link.Record(e)
}

func (m *monitor) whyIncompatible(*Spec) string { return "" }

// replayer is the role of a monitor that starts in the past. It reads all events from the history, on its own
// goroutine.
type replayer struct {
	reader
	since time.Duration // how far back the replay starts
	done  chan struct{} // closed by stop
}

func (r *replayer) start(session.Open, *slog.Logger) { r.leases.spawn(r.replay) }

func (r *replayer) fromDevice([]byte)            {}
func (r *replayer) minHold() time.Duration       { return session.HistoryHold }
func (r *replayer) whyIncompatible(*Spec) string { return "" }
func (r *replayer) stop(session.Code)            { close(r.done) }

// replay sends the history, and then each new event, until the session ends.
func (r *replayer) replay() {
	r.history.Replay(r.since, r.done, func(e capture.Event) bool {
		if e.Kind == capture.Live && r.toPort.Load() > 0 && !r.spec().hasPublicInput() {
			r.send(capture.Event{Kind: capture.Note, At: e.At, Text: hiddenInputNote})
		}
		return r.send(e)
	})
}

// send sends an event as a record, and reports whether the session is still running.
func (r *replayer) send(e capture.Event) bool {
	_, err := r.lease.link.Send(capture.Append(nil, e))
	return err == nil
}
