package device

import (
	"log/slog"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/session"
)

// monitor is the role of a consumer that receives the traffic in both directions, as records of package capture.
type monitor struct{ reader }

func (m *monitor) fromDevice(p []byte) { m.observe(capture.Event{Kind: capture.FromDevice, Data: p}) }

func (m *monitor) observe(e capture.Event) {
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
func (r *replayer) replay() { r.history.Replay(r.since, r.done, r.send) }

// send sends an event as a record, and reports whether the session is still running.
func (r *replayer) send(e capture.Event) bool {
	_, err := r.lease.link.Send(capture.Append(nil, e))
	return err == nil
}
