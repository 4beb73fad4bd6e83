package link

import (
	"context"
	"log/slog"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/internal/stream/age"
	"github.com/serialspan/serialspan/bridge/session"
)

// Owner is the link on the device's host. It holds the session during an outage, and checks the dates of commands.
type Owner struct {
	Link
	dropped droppedRecords // Link.mu guards it
}

// NewOwner returns a link without a stream, which delivers received bytes to sink. The session buffers up to
// window bytes in each direction, and 0 means session.DefaultWindow. NewOwner starts no goroutine. The caller
// must end the link with Close, and then call Wait.
func NewOwner(id session.ID, window int, sink Sink, log *slog.Logger) *Owner {
	l := new(Owner)
	l.init(id, window, sink, log)
	return l
}

// Send is like SendStamped, for bytes that the device has just sent.
func (l *Owner) Send(p []byte) (int, error) {
	sent, _, err := l.SendStamped(p, 0, age.Stamp{})
	return sent, err
}

// WaitDelivered blocks until the peer has acknowledged everything, and then returns true. It returns
// false if the session is closed, if ctx is done, or if the peer makes no progress for
// timeout. While there is a stream, the timeout is at most maxStuck, because a longer hold
// time is meant only for outages. The caller must not send during the call.
func (l *Owner) WaitDelivered(ctx context.Context, timeout time.Duration) bool {
	return l.waitDelivered(ctx, timeout, func() time.Duration { return 0 })
}

// Discard drops the bytes that wait for the local side, and returns how many. The peer gets
// an ACK for them.
func (l *Owner) Discard() int { return l.out.discard() }

// IsWhole reports whether the last byte given to the local side was the end of one of the peer's writes.
func (l *Owner) IsWhole() bool { return l.out.isWhole() }

// AckAfterReport orders the next ACK after a report that was just queued. See
// session.End.AckAfterReport.
func (l *Owner) AckAfterReport() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.end.AckAfterReport()
}

// Outage returns how long bytes have been waiting for an unreachable peer. Call it before Connect. See
// session.End.Outage.
func (l *Owner) Outage(next uint64) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.end.Outage(l.now(), next)
}

// SetPatient makes the link wait longer for an ACK on a congested network. See session.End.SetPatient.
func (l *Owner) SetPatient() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.end.SetPatient()
}

// droppedRecords counts the monitor records that did not fit in the window. The link reports them as a
// gap before the next record that fits.
type droppedRecords struct {
	buf          []byte    // scratch buffer for encoding
	lost         [3]uint64 // dropped bytes, indexed by capture.FromDevice and capture.ToDevice
	otherMissing bool      // an event without data was dropped
}

// Record sends e to a monitor if the whole record fits. Otherwise it counts e as dropped.
func (l *Owner) Record(e capture.Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return
	}

	t := &l.dropped
	t.buf = t.buf[:0]
	for direction := capture.FromDevice; direction <= capture.ToDevice; direction++ {
		if t.lost[direction] > 0 || t.otherMissing {
			t.buf = capture.Append(t.buf, capture.Event{At: e.At, Kind: capture.Gap, Direction: direction, Lost: t.lost[direction], Unknown: t.otherMissing})
		}
	}
	t.buf = capture.Append(t.buf, e)

	if l.end.Room() < len(t.buf) {
		if e.Kind <= capture.ToDevice {
			t.lost[e.Kind] += uint64(len(e.Data))
		} else {
			t.otherMissing = true
		}
		return
	}

	t.lost = [3]uint64{}
	t.otherMissing = false
	l.stats.Sent += uint64(l.end.Write(l.now(), t.buf))
	l.flushSoonLocked()
}
