package dialogue

import (
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/dialogue/habit"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/session"
)

// An owner of version 0.12.0 only acknowledges a fence, and reports no silence. One rule replaces both: after a stall,
// the device gets the program's whole wait for each abandoned request, unless its response ends sooner. Meanwhile polls
// wait, and the device's bytes are discarded. That costs timeouts, but gives no wrong value.

// SetFences must be called for each ACCEPT, with session.Accept.HasFences.
func (d *Dialogue) SetFences(has bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lacksFences = !has
	if hasPolled := d.last != nil && d.last.syntax != habit.Unknown; has || hasPolled {
		d.memory.missesFences.Store(!has)
	}
	d.wakeLocked(time.Now())
}

// MissesFences reports whether a program has polled through an owner without fences, and no newer owner has accepted one since.
func (m *Memory) MissesFences() bool { return m.missesFences.Load() }

// isStalledLocked reports whether the link is known to have stalled since the program wrote r.
func (d *Dialogue) isStalledLocked(r *exchange, now time.Time) bool {
	if r.link == nil || r.wasHeld || r.sawStall {
		return true
	}

	roundTrip := d.roundTripLocked()
	isSilent := r == d.last && r.isAcked() && r.link.Progress().Overdue > roundTrip+noticeableDelay // see checkLinkLocked
	r.sawStall = isSilent || r.isWriteDelayed(now, roundTrip) || (!r.isAnswered() && d.pulse.Missed() > 0)
	return r.sawStall
}

func (d *Dialogue) hasStalledFenceLocked(now time.Time) bool {
	return slices.ContainsFunc(d.fences.list, func(f fence) bool { return d.isStalledLocked(f.request, now) })
}

// returnFencesLocked removes the fences that an owner without fences would have returned by now.
func (d *Dialogue) returnFencesLocked(now time.Time) {
	if !d.lacksFences || d.isInLongWait {
		return
	}

	for i := range d.fences.list {
		f := &d.fences.list[i]
		f.request.sawStall = d.isStalledLocked(f.request, now) || (!f.isAcked() && f.isOverdue(now, d.roundTripLocked()))
	}
	for !d.fences.isEmpty() && d.isDueLocked(&d.fences.list[0], now) {
		d.removeFencesLocked(1)
	}
	if !d.fences.isEmpty() {
		d.wakeLocked(now.Add(offerTime)) // the link keeps only the time of its latest ACK
	}
}

func (f *fence) isAcked() bool { return f.isPlaced() && f.link.Progress().Acknowledged >= f.end }

// isDueLocked reports whether no response to the request of f can arrive any more.
func (d *Dialogue) isDueLocked(f *fence, now time.Time) bool {
	r, roundTrip := f.request, d.roundTripLocked()
	if !r.sawStall || d.link == nil {
		return f.isAcked()
	}

	// The ACK of the fence shows that the link is back. It can overtake the responses that were buffered.
	isSameStream := r.link == d.link && r.resumed == d.link.Progress().Resumed
	if !isSameStream || !r.isAcked() || d.link.Progress().Overdue > roundTrip+noticeableDelay {
		d.fences.place(d.link)
		d.link.FlushSoon()
		if !f.isAcked() {
			d.deviceFreeAt = now
			return false
		}
	}

	switch {
	case f.isPlaced() && !f.isAcked():
		return false
	case r.isWithdrawn:
		return true
	case d.isAnsweredLocked(r):
		d.deviceFreeAt = r.lastByteAt
		return true
	}
	return min(now.Sub(d.deviceFreeAt), now.Sub(r.ackedAt)) >= deviceTime(f.patience)-roundTrip
}

// awaitBytes replaces the last fence of a closed program. It returns when the device has sent something and has then
// fallen silent, or after limit.
func awaitBytes(l *link.Consumer, limit time.Duration) {
	began, first := time.Now(), l.Progress().Received
	for before := first; time.Since(began) < limit; {
		time.Sleep(session.ShortestSilence)
		seen := l.Progress()
		if seen.IsClosed || (seen.Received > first && seen.Received == before) {
			return
		}
		before = seen.Received
	}
}
