package link

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/kinds"
	"github.com/serialspan/serialspan/bridge/internal/protocol/zigbee/zigbeeframe"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/system"
)

// Close ends the session. After it returns, nothing more is delivered to the local side. If there is a
// stream, a goroutine sends the reason to the peer, with a timeout of closeTimeout. Wait waits for that
// goroutine.
//
// Close returns the number of unacknowledged bytes, which is the most that can have been lost. A second
// call does nothing and returns 0.
func (l *Link) Close(why session.CloseError) (lost int) {
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return 0
	}

	lost = l.end.UnacknowledgedBytes()
	conn := l.conn
	if conn != nil {
		last := l.lastFrames()
		if last == nil && l.end.Due(l.now()) { // for example, a control that reports lost bytes
			last = l.end.Output(l.now(), nil)
		}
		if l.isAckFinal {
			last = l.end.AppendFinal(l.now(), last)
		}
		l.workers.Go(func() { l.sendClose(conn, last, why) })
	}

	l.closed = true
	l.closeReason = why
	l.shrinkLocked()
	l.setStream(nil)
	if l.timer != nil {
		l.timer.Stop()
	}
	l.changed.Broadcast()
	l.mu.Unlock()

	l.out.stop()
	return lost
}

func (l *Link) sendClose(conn net.Conn, before []byte, why session.CloseError) {
	_ = conn.SetWriteDeadline(time.Now().Add(closeTimeout)) // also interrupts a blocked write that holds writeLock
	l.writeLock <- struct{}{}
	_, err := conn.Write(session.AppendClose(before, why))
	<-l.writeLock
	if err != nil {
		l.log.Debug("could not tell the peer that the session ended", "session", l.ID, "err", err)
	}
	_ = conn.Close()
}

// reportViolation sends CLOSE to the peer if err is a protocol violation. It returns err unchanged.
func (l *Link) reportViolation(conn net.Conn, err error) error {
	if !errors.Is(err, session.ErrProtocol) {
		return err
	}
	_ = conn.SetWriteDeadline(time.Now().Add(closeTimeout))
	l.writeLock <- struct{}{}
	_, _ = conn.Write(session.AppendClose(nil, session.CloseError{Code: session.CodeProtocol, Text: err.Error()}))
	<-l.writeLock
	return err
}

// Wait waits for the link's goroutines to finish. It returns immediately unless the session is closed or
// suspended.
func (l *Link) Wait() {
	l.mu.Lock()
	over := l.closed || l.suspended
	l.mu.Unlock()
	if over {
		l.workers.Wait()
	}
}

// Finish is like WaitDelivered, for a consumer whose program has closed the port. While bytes are
// unacknowledged, it reports the close to the owner with session.KindDone. When the channel next is
// closed, it also reports that another program is waiting. The owner then drops the bytes that the
// device does not accept.
func (l *Link) Finish(timeout time.Duration, next <-chan struct{}) bool {
	return l.finish(timeout, next, false)
}

// FinishUnhurried is like Link.Finish, but ignores the timeout once the link has had a stream. The
// timeout still applies if the bytes can become stale. If another program is waiting, it is longer by
// session.MaxFlowPause. The caller must
// close the link after an outage, or the call may never return.
func FinishUnhurried(l *Link, timeout time.Duration, next <-chan struct{}) bool {
	return l.finish(timeout, next, true)
}

func (l *Link) finish(timeout time.Duration, next <-chan struct{}, isUnhurried bool) bool {
	var waiting sync.WaitGroup
	defer waiting.Wait()
	settled := make(chan struct{})
	defer close(settled)

	othersWait := false
	sentBits := -1
	hadStream := false
	waiting.Go(func() {
		select {
		case <-next:
			l.mu.Lock()
			defer l.mu.Unlock()
			othersWait = true
			l.changed.Broadcast()
		case <-settled:
		}
	})

	return l.waitDelivered(context.Background(), timeout, func() (grace time.Duration) {
		bits := 0
		if othersWait {
			bits = session.DoneOthersWait
		}
		if bits > sentBits {
			if ok, _ := l.end.Control(session.Control{Kind: session.KindDone, Bits: uint64(bits)}); ok {
				sentBits = bits
				l.flushSoonLocked()
			}
		}

		hadStream = hadStream || l.conn != nil
		switch {
		case !isUnhurried || !hadStream || l.end.CommandLimit() != 0:
			return 0
		case othersWait:
			return session.MaxFlowPause // the owner drops the bytes sooner, unless the device may be pausing
		}
		return endless
	})
}

// endless is a grace period that lifts the timeout.
const endless = time.Duration(-1)

// WaitDelivered blocks until the peer has acknowledged everything, and then returns true. It returns
// false if the session is closed or suspended, if ctx is done, or if the peer makes no progress for
// timeout. While there is a stream, the timeout is at most session.DefaultHold, because a longer hold
// time is meant only for outages. The caller must not send during the call.
func (l *Link) WaitDelivered(ctx context.Context, timeout time.Duration) bool {
	return l.waitDelivered(ctx, timeout, func() time.Duration { return 0 })
}

// waitDelivered implements WaitDelivered. Before each wait it calls beforeWait, with mu held. beforeWait
// may send controls. It returns a grace period that is added to the timeout.
func (l *Link) waitDelivered(ctx context.Context, timeout time.Duration, beforeWait func() time.Duration) bool {
	wake := func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.changed.Broadcast()
	}
	defer context.AfterFunc(ctx, wake)()
	timer := time.AfterFunc(timeout, wake)
	defer timer.Stop()

	l.mu.Lock()
	defer l.mu.Unlock()
	confirmed, since := l.end.Acknowledged(), time.Now()
	isCancelled := func() bool { return l.closed || l.suspended || ctx.Err() != nil }
	for l.end.Unacknowledged() > 0 && !isCancelled() {
		grace := beforeWait()
		if grace == endless {
			l.changed.Wait()
			since = time.Now()
			continue
		}

		left := timeout - time.Since(since)
		if l.conn != nil {
			stuckFor := min(time.Since(since), l.now()-l.connectedAt) // an outage says nothing about the device
			left = min(left, session.DefaultHold-stuckFor)
		}
		if left += grace; left <= 0 {
			return false
		}

		timer.Reset(left)
		l.changed.Wait()
		if now := l.end.Acknowledged(); now > confirmed {
			confirmed, since = now, time.Now()
		}
	}
	return l.end.Unacknowledged() == 0 && !l.closed
}

// Stats holds the counters of a session since it began. Controls do not count as bytes, except for the
// Modbus or Zigbee frame that they carry.
type Stats struct {
	Sent, Received uint64 // bytes sent to and received from the peer
	Resumed        int
	// Stale is the number of outgoing bytes that were dropped as too old. StaleGaps is the number of
	// times that this happened.
	Stale     uint64
	StaleGaps int
	// RoundTrip is the round-trip time to the peer, or 0 if it has not been measured yet.
	RoundTrip time.Duration
	// ThinOut and ThinIn are set if the network is too slow for the outgoing or the incoming data.
	ThinOut, ThinIn session.Shortfall
}

// View returns the counters and whether there is a stream.
func (l *Link) View() (stats Stats, connected bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	stats = l.stats
	stats.RoundTrip = l.end.RoundTrip()
	stats.ThinOut, stats.ThinIn = l.end.Shortfalls(l.now())
	return stats, l.conn != nil
}

// Next returns the next offset that this side expects, for the OPEN or ACCEPT on the new stream conn. It
// closes the current stream, because bytes that still arrived there would change the offset.
func (l *Link) Next(conn net.Conn) uint64 {
	l.mu.Lock()
	old, next := l.conn, l.end.Next()
	l.latestConn = conn
	l.setStream(nil)
	l.mu.Unlock()
	if old != nil {
		_ = old.Close()
	}
	return next
}

// SetMaxStale sets the age beyond which bytes are dropped instead of resent after a resume. 0 means no
// limit.
func (l *Link) SetMaxStale(age time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.end.SetMaxStale(age)
}

// SetKind tells the link the kind of the device. For a Zigbee coordinator, the link then drops stale
// bytes only in whole frames.
func (l *Link) SetKind(kind string) {
	if !kinds.Of(kind).IsZigbee {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.end.SetFraming(session.Framing{MaxFrame: zigbeeframe.MaxFrame, Rest: zigbeeframe.Rest})
}

// Resumes increments the count of resumes, and returns the new count.
func (l *Link) Resumes() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stats.Resumed++
	return l.stats.Resumed
}

// Refuse sends CLOSE with the reason why on a stream that has no session. It returns err unchanged.
func Refuse(conn net.Conn, why session.CloseError, err error) error {
	_ = conn.SetWriteDeadline(time.Now().Add(closeTimeout))
	_, _ = conn.Write(session.AppendClose(nil, why))
	return err
}

// GiveUp marks all bytes that SendWithin has accepted so far as stale, so that they are not sent after
// an outage.
func (l *Link) GiveUp() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.end.GiveUp()
}

// Suspend stops the session in this process, in preparation for Save. It closes the stream without
// notifying the peer, and stops delivery to the local side. Send and Control then accept everything
// without blocking.
//
// The order of the steps matters. Serve may be delivering bytes, and the outlet may be about to count
// bytes as delivered. Both must finish before Save.
func (l *Link) Suspend() {
	l.mu.Lock()
	conn := l.conn
	l.setStream(nil)
	l.mu.Unlock()
	if conn != nil {
		_ = conn.Close()
	}

	l.readLock <- struct{}{}
	defer func() { <-l.readLock }()
	controls := l.out.suspend()

	l.mu.Lock()
	defer l.mu.Unlock()
	if l.suspended {
		return
	}

	l.suspended = true
	l.stats.Received -= uint64(l.end.Undelivered() - controls) // the peer will send them again
	l.end.PrepareSave()
	if l.timer != nil {
		l.timer.Stop()
	}
	l.changed.Broadcast()
}

// Save returns the state that Restore needs to continue a suspended session. end is the encoded
// session.End, and startSinceBoot is when the session began, on the clock of system.SinceBoot. The link
// is closed afterwards.
func (l *Link) Save() (end []byte, startSinceBoot time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	l.sleep.addTo(l.end)
	return l.end.Save(), system.SinceBoot() - l.now()
}

// suspend applies the controls at the front of the queue, and then stops the outlet. Afterwards
// everything before one offset has been delivered and nothing after it, even if a purge dropped bytes in
// between. So the next process can ask the peer to continue from that offset.
//
// It returns how many of the undelivered offsets belong to controls.
func (o *outlet) suspend() (controls int) {
	o.mu.Lock()
	o.suspended = true
	waiting := o.draining
	o.mu.Unlock()
	if waiting {
		_ = o.sink.SetWriteDeadline(time.Unix(1, 0)) // a deadline in the past interrupts Write
		o.drained.Wait()
	}
	o.stop()
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.controlSpan
}

// Restore returns a link that continues a saved session. The duration of the restart counts towards the
// age of buffered bytes.
func Restore(id session.ID, window int, saved []byte, startSinceBoot time.Duration, sink Sink, log *slog.Logger) (*Link, error) {
	end, err := session.Restore(window, saved)
	if err != nil {
		return nil, err
	}
	l := New(id, window, sink, log)
	l.began = time.Now().Add(startSinceBoot - system.SinceBoot())
	l.end = end
	l.staleCounted = end.Dropped()
	return l, nil
}

// Age returns the time since the session began, including the duration of any restarts.
func (l *Link) Age() time.Duration { return l.now() }
