package link

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/zigbee/zigbeeframe"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/system"
)

// Close ends the session. After it returns, the local side gets nothing more. If there is a
// stream, a goroutine sends the reason to the peer, for at most closeTimeout; Wait joins it.
// Close returns how many bytes the peer has not acknowledged: at most that many are lost. A
// second call does nothing and returns 0.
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
		if last == nil && l.end.Due(l.now()) { // such as the count of a loss
			last = l.end.Output(l.now(), nil)
		}
		l.workers.Go(func() { l.sendClose(conn, last, why) })
	}
	l.closed = true
	l.closeReason = why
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
	_ = conn.SetWriteDeadline(time.Now().Add(closeTimeout)) // also ends a blocked write that holds turn
	l.writeLock <- struct{}{}
	_, err := conn.Write(session.AppendClose(before, why))
	<-l.writeLock
	if err != nil {
		l.log.Debug("could not tell the peer that the session ended", "session", l.ID, "err", err)
	}
	_ = conn.Close()
}

// reportViolation sends CLOSE to the peer if err says that it violated the protocol. It
// returns err.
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

// Wait joins the link's goroutines, if the session is closed or suspended. Otherwise it
// returns at once.
func (l *Link) Wait() {
	l.mu.Lock()
	over := l.closed || l.suspended
	l.mu.Unlock()
	if over {
		l.workers.Wait()
	}
}

// Finish is WaitDelivered for a consumer whose application has closed; it tells the owner
// that. When next is closed, it also tells the owner that another application waits. Then
// the owner drops the bytes that the device does not take.
func (l *Link) Finish(timeout time.Duration, next <-chan struct{}) bool {
	return finish(l, timeout, next, false)
}

// FinishUnhurried is Link.Finish, but patience does not apply once there was a stream, unless the bytes can
// become stale or another application waits. The caller must close the link after an outage.
func FinishUnhurried(l *Link, timeout time.Duration, next <-chan struct{}) bool {
	return finish(l, timeout, next, true)
}

func finish(l *Link, timeout time.Duration, next <-chan struct{}, isUnhurried bool) bool {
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
	return l.waitDelivered(context.Background(), timeout, func() (isEndless bool) {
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
		isUrgent := l.maxStale != 0 || othersWait
		return isUnhurried && hadStream && !isUrgent
	})
}

// WaitDelivered blocks until the peer has acknowledged everything, and returns true. It
// returns false when the session is closed or suspended, when ctx is done, or when the peer
// has acknowledged nothing more for patience. While there is a stream, patience is at most
// session.DefaultHold: a longer hold time is meant for outages. The caller must not send
// meanwhile.
func (l *Link) WaitDelivered(ctx context.Context, timeout time.Duration) bool {
	return l.waitDelivered(ctx, timeout, func() bool { return false })
}

// waitDelivered is WaitDelivered, but calls tell before each wait. tell may send controls; mu
// is held. While it returns true, patience does not run.
func (l *Link) waitDelivered(ctx context.Context, timeout time.Duration, beforeWait func() bool) bool {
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
		if beforeWait() {
			l.changed.Wait()
			since = time.Now()
			continue
		}
		left := timeout - time.Since(since)
		if l.conn != nil {
			left = min(timeout, session.DefaultHold) - time.Since(since)
		}
		if left <= 0 {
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

// Stats are the counters of a session since it began. Of controls, only Modbus frames
// count as bytes.
type Stats struct {
	Sent, Received uint64 // to and from the peer
	Resumed        int
	// Stale is how many bytes for the peer were dropped as too old, in StaleGaps gaps.
	Stale     uint64
	StaleGaps int
	// RoundTrip is that to the peer; 0: not measured yet.
	RoundTrip time.Duration
	// ThinOut and ThinIn say by how much the line is too thin for the bytes to the peer, and from it.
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

// Next returns the next offset that this side expects, for OPEN or ACCEPT on conn, the next
// stream. It closes the present stream, because bytes that still arrive there would change
// the offset.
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

// SetMaxStale sets the age from which bytes are not sent at a resume. 0: no limit.
func (l *Link) SetMaxStale(age time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.maxStale = age
	l.end.SetMaxStale(age)
}

// SetKind names the kind of the device. Of a Zigbee coordinator's bytes, only whole frames are dropped as stale.
func (l *Link) SetKind(kind string) {
	if kind != "zigbee" {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.end.SetFraming(session.Framing{MaxFrame: zigbeeframe.MaxFrame, Rest: zigbeeframe.Rest})
}

// Resumes counts one more resume and returns their number.
func (l *Link) Resumes() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stats.Resumed++
	return l.stats.Resumed
}

// Refuse sends CLOSE with why on a stream that has no session. It returns err.
func Refuse(conn net.Conn, why session.CloseError, err error) error {
	_ = conn.SetWriteDeadline(time.Now().Add(closeTimeout))
	_, _ = conn.Write(session.AppendClose(nil, why))
	return err
}

// GiveUp expires all bytes that SendWithin has accepted so far: after an outage, they are not sent any more.
func (l *Link) GiveUp() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.end.GiveUp()
}

// Suspend ends the use of the session in this process, for Save. It closes the stream without
// telling the peer, and the local side gets nothing more. Send and Control still accept
// everything, at once.
//
// The order of the steps matters. The stream's reader may be delivering bytes, and the outlet
// may be about to count delivered ones. Both must end before Save.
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

// Save returns what Restore needs to go on with a suspended session: its End, and the time of
// the machine's monotonic clock at which the session began. Nothing may be sent any more.
func (l *Link) Save() (end []byte, startSinceBoot time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	l.sleep.addTo(l.end)
	return l.end.Save(), system.SinceBoot() - l.now()
}

// suspend applies the controls that have no undelivered bytes before them, and then stops the outlet. Everything
// before some offset is then delivered and nothing after it, even if a purge dropped bytes in between. So the next
// process can ask the peer to go on from that offset.
//
// It returns how many of the undelivered offsets belong to controls.
func (o *outlet) suspend() (controls int) {
	o.mu.Lock()
	o.suspended = true
	waiting := o.draining
	o.mu.Unlock()
	if waiting {
		_ = o.sink.SetWriteDeadline(time.Unix(1, 0)) // long ago: Write returns at once
		o.drained.Wait()
	}
	o.stop()
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.controlSpan
}

// Restore returns a link that goes on with a saved session. The age of waiting bytes includes
// the time of the restart.
func Restore(id session.ID, window int, saved []byte, startSinceBoot time.Duration, sink Sink, log *slog.Logger) (*Link, error) {
	end, err := session.Restore(window, saved)
	if err != nil {
		return nil, err
	}
	l := New(id, window, sink, log)
	l.began = time.Now().Add(startSinceBoot - system.SinceBoot())
	l.end = end
	return l, nil
}

// Age is the time since the session began, with the pauses of restarts.
func (l *Link) Age() time.Duration { return l.now() }
