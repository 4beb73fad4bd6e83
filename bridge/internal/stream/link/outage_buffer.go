package link

import (
	"math/bits"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// maxBudget is the most memory that the enlarged buffers of one Budget take together, in bytes.
const maxBudget = 32 << 20

// An outage may have begun if more than suspectBytes have had no response for suspectSilence. At 115,200 bit/s, a
// delayed ACK leaves fewer bytes than that. QUIC's initial congestion window holds several times as many.
const (
	suspectBytes   = 4096
	suspectSilence = 50 * time.Millisecond
)

// Budget limits the memory of all buffers on a host that have grown in an outage. The zero value is ready to use. It
// is safe for concurrent use.
type Budget struct {
	mu   sync.Mutex
	used int
}

// exchange replaces a buffer's share of the budget. It returns false, and changes nothing, if too little is left.
func (b *Budget) exchange(held, wanted int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.used-held+wanted > maxBudget {
		return false
	}
	b.used += wanted - held
	return true
}

// OutageBuffer says how an owner's link treats the bytes that pile up while the consumer is unreachable. The link
// calls the functions on the goroutine that sends, and holds no lock meanwhile.
type OutageBuffer struct {
	// Budget provides the memory. If it is nil, the buffer never grows.
	Budget *Budget
	// Limit returns the size in bytes to which the buffer may grow now.
	Limit func() int
	// OnFull is called when Send has to wait because of an outage, at most once for each outage.
	OnFull func()
}

// outageBuffer makes room for the bytes that a link sends: it enlarges the session's buffer in an outage, or makes the
// sender wait. A consumer's OutageBuffer is zero, so it only waits. Link.mu guards the fields.
type outageBuffer struct {
	OutageBuffer
	link       *Link
	share      int  // the part of Budget that the link holds, in bytes; 0 unless the buffer has grown
	isReported bool // OnFull has been called, and no bytes have been accepted with a stream since
}

// SetOutageBuffer lets the send buffer grow beyond the window while there is no stream. It keeps its size while the
// consumer catches up, because the device goes on sending, and is released afterwards. Call it before the first Send.
func (l *Owner) SetOutageBuffer(b OutageBuffer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.buffer.OutageBuffer = b
}

// mayBeInOutageLocked reports whether an owner's Send must leave the writing to another goroutine. In an outage that
// has not been detected yet, a write to the stream blocks for seconds, and the port would overflow. Link.mu is held.
func (b *outageBuffer) mayBeInOutageLocked(now time.Duration) bool {
	isOwner := b.OnFull != nil
	return isOwner && b.link.end.Unacknowledged() > suspectBytes && b.link.end.Stalled(now) >= suspectSilence
}

// GrowBuffer enlarges a nearly full buffer, if there is no stream. Send does so by itself, but Offer does not.
func (l *Owner) GrowBuffer() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.buffer.growLocked()
}

// growLocked doubles the buffer if necessary and allowed, and reports whether it did. Link.mu is held, but may be
// released in between.
func (b *outageBuffer) growLocked() bool {
	l := b.link
	if !b.isNearlyFullLocked() {
		return false
	}

	l.mu.Unlock()
	limit := min(b.Limit(), session.MaxBuffer)
	l.mu.Lock()

	size := l.end.BufferSize()
	if limit <= size || !b.isNearlyFullLocked() {
		return false
	}

	share := 1 << bits.Len(uint(size)) // the session allocates powers of two
	if size < b.share {
		share = b.share
	}
	if !b.Budget.exchange(b.share, share) {
		return false
	}
	b.share = share
	l.end.ResizeBuffer(min(share, limit))
	return l.end.BufferSize() > size
}

// isNearlyFullLocked reports whether the buffer is nearly full in an outage. The remaining room takes the
// device's bytes between the next Connect and the first ACK. Link.mu is held.
func (b *outageBuffer) isNearlyFullLocked() bool {
	l := b.link
	mayGrow := l.conn == nil && !l.closed && b.Budget != nil
	return mayGrow && l.end.Room() < int(l.end.Window()/4)
}

// shrinkLocked releases an enlarged buffer, once the consumer has caught up or the session has ended. Link.mu is held.
func (b *outageBuffer) shrinkLocked() {
	l := b.link
	if b.share == 0 {
		return
	}

	if hasCaughtUp := l.end.Unacknowledged() <= int(l.end.Window()/2); hasCaughtUp {
		l.end.ResizeBuffer(0)
	} else if !l.closed {
		return
	}
	b.Budget.exchange(b.share, 0)
	b.share = 0
}

// awaitRoomLocked blocks until n bytes fit, the session ends, or Link.purges differs from purges. Link.mu is held, but is
// released in between.
func (b *outageBuffer) awaitRoomLocked(n, purges int) {
	b.growLocked()
	if b.mustWaitLocked(n, purges) {
		b.waitWhileFullLocked(n, purges)
	}
	if b.link.conn != nil {
		b.isReported = false
	}
}

func (b *outageBuffer) mustWaitLocked(n, purges int) bool {
	l := b.link
	return !l.end.Fits(n+l.controlRoomLocked()) && !l.closed && l.purges == purges
}

func (b *outageBuffer) waitWhileFullLocked(n, purges int) {
	l := b.link
	began := l.now()
	for b.mustWaitLocked(n, purges) {
		left, isPending := b.untilFullInOutageLocked(began)
		if isPending && left <= 0 {
			b.isReported = true
			l.mu.Unlock()
			b.OnFull()
			l.mu.Lock()
			continue
		}

		if b.growLocked() || !b.mustWaitLocked(n, purges) {
			continue
		}
		if isPending {
			b.waitAtMostLocked(left)
		} else {
			l.changed.Wait()
		}
	}
}

// untilFullInOutageLocked returns when OnFull is due for a wait that began at the given time. isPending is false if
// the wait is not caused by an outage. Link.mu is held.
//
// A shorter silence than UnackedDeadAfter is only a change of path. If the peer went on responding for that long
// during the wait, its program has stopped reading.
func (b *outageBuffer) untilFullInOutageLocked(began time.Duration) (left time.Duration, isPending bool) {
	l := b.link
	if l.conn != nil || b.OnFull == nil || b.isReported {
		return 0, false
	}

	now := l.now()
	silence := l.end.Silence(now)
	hasStoppedReading := now-silence-began >= session.UnackedDeadAfter
	return session.UnackedDeadAfter - silence, !hasStoppedReading
}

// waitAtMostLocked is like Link.changed.Wait, but also returns after d.
func (b *outageBuffer) waitAtMostLocked(d time.Duration) {
	l := b.link
	timer := time.AfterFunc(d, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.changed.Broadcast()
	})
	defer timer.Stop()
	l.changed.Wait()
}
