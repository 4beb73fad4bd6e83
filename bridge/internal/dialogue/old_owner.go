package dialogue

import (
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/dialogue/habit"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/session"
)

// standIn returns the fences for an owner of version 0.12.0, which only acknowledges them, and reports no silence. After a
// stall, the device gets the program's whole wait for each abandoned request, unless its response ends sooner. Meanwhile
// polls wait, and the device's bytes are discarded. That costs timeouts, but gives no wrong value. Dialogue.mu guards it.
type standIn struct {
	dialogue     *Dialogue
	isOn         bool
	deviceFreeAt time.Time // the earliest time at which the device can have begun with the oldest fenced request
}

// SetFences must be called for each ACCEPT, with session.Accept.HasFences.
func (d *Dialogue) SetFences(has bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.standIn.isOn = !has
	if hasPolled := d.last != nil && d.last.syntax != habit.Unknown; has || hasPolled {
		d.memory.missesFences.Store(!has)
	}
	d.wakeLocked(time.Now())
}

// MissesFences reports whether a program has polled through an owner without fences, and no newer owner has accepted one since.
func (m *Memory) MissesFences() bool { return m.missesFences.Load() }

// isStalledLocked reports whether the link is known to have stalled since the program wrote r.
func (s *standIn) isStalledLocked(r *exchange, now time.Time) bool {
	d := s.dialogue
	if r.link == nil || r.wasHeld || r.sawStall {
		return true
	}

	r.sawStall = s.isSilentLocked(r) || r.isWriteDelayed(now, d.roundTripLocked())
	return r.sawStall
}

// isSilentLocked reports whether the link has stalled after the ACK of r, or this process has paused before the response.
func (s *standIn) isSilentLocked(r *exchange) bool {
	d := s.dialogue
	isOverdue := r == d.last && r.isAcked() && s.isDownLocked(r.link)
	r.sawSilence = r.sawSilence || isOverdue || (!r.isAnswered() && d.pulse.Missed() > 0)
	return r.sawSilence
}

// isDownLocked reports whether l has no stream, or the owner is late with a frame. See checkLinkLocked.
func (s *standIn) isDownLocked(l *link.Consumer) bool {
	p := l.Progress()
	return !p.HasStream || p.Overdue > s.dialogue.roundTripLocked()+noticeableDelay
}

// delaysResponseLocked is like isStalledLocked, but excuses the usual wait of a first request for its session. After a
// stall, all the time until the response counts as a delay, which would cost the response of a slow device.
func (s *standIn) delaysResponseLocked(r *exchange, now time.Time) bool {
	if isStalled := s.isStalledLocked(r, now); !isStalled || !r.isFirst || r.link == nil || r.wasHeld {
		return isStalled
	}
	roundTrip := s.dialogue.roundTripLocked()
	return s.isSilentLocked(r) || r.writeDelay(now, roundTrip) > openingTrips*roundTrip+noticeableDelay
}

func (s *standIn) hasStalledFenceLocked(now time.Time) bool {
	d := s.dialogue
	return slices.ContainsFunc(d.fences.list, func(f fence) bool { return s.isStalledLocked(f.request, now) })
}

// returnFencesLocked removes the fences that an owner without fences would have returned by now.
func (s *standIn) returnFencesLocked(now time.Time) {
	d := s.dialogue
	if !s.isOn || d.isInLongWait {
		return
	}

	for i := range d.fences.list {
		f := &d.fences.list[i]
		f.request.sawStall = s.isStalledLocked(f.request, now) || (!f.isAcked() && f.isOverdue(now, d.roundTripLocked()))
	}
	for !d.fences.isEmpty() && s.isDueLocked(&d.fences.list[0], now) {
		d.removeFencesLocked(1)
	}
	if !d.fences.isEmpty() {
		d.wakeLocked(now.Add(offerTime)) // the link keeps only the time of its latest ACK
	}
}

func (f *fence) isAcked() bool { return f.isPlaced() && f.link.Progress().Acknowledged >= f.end }

// isDueLocked reports whether no response to the request of f can arrive any more.
func (s *standIn) isDueLocked(f *fence, now time.Time) bool {
	d := s.dialogue
	r, roundTrip := f.request, d.roundTripLocked()
	if !r.sawStall || d.link == nil {
		return f.isAcked()
	}

	// The ACK of the fence shows that the link is back. It can overtake the responses that were buffered.
	isSameStream := r.link == d.link && r.resumed == d.link.Progress().Resumed
	if !isSameStream || !r.isAcked() || s.isDownLocked(d.link) {
		d.fences.place(d.link)
		d.link.FlushSoon()
		if !f.isAcked() {
			s.deviceFreeAt = now
			return false
		}
	}

	switch {
	case f.isPlaced() && !f.isAcked() && !(isSameStream && d.isAnsweredLocked(r)):
		return false
	case r.isWithdrawn:
		return true
	case d.isAnsweredLocked(r):
		s.deviceFreeAt = r.lastByteAt
		return true
	}
	return min(now.Sub(s.deviceFreeAt), now.Sub(r.ackedAt)) >= deviceTime(f.patience)-roundTrip
}

// skipOldReportsLocked must be called before a session is resumed. Such an owner keeps all of the device's bytes for a
// patient program. If it has not received the poll, they are old reports, so a fence must come first.
func (s *standIn) skipOldReportsLocked(next uint64) {
	d := s.dialogue
	r := d.last
	if !s.isOn || d.OnlyListens() || !d.config.Port.IsKept() || !d.linger.awaitsPollLocked() || r.link == nil {
		return
	}
	if from := r.end - uint64(r.size); r.end > 0 && from >= next && r.link.Withdraw(from, r.end) {
		d.fences.add(fenceForOldReports())
		d.holdAgainLocked(r)
	}
}

// awaitResponse replaces the last fence of a closed program. It returns when the device has responded to r and has then
// fallen silent, or after limit. A response with a known syntax must be whole, because it may have a pause in it.
func (s *standIn) awaitResponse(l *link.Consumer, r *exchange, limit time.Duration) {
	isPartial := func() bool {
		s.dialogue.mu.Lock()
		defer s.dialogue.mu.Unlock()
		return r.syntax != habit.Unknown && len(r.sample) > 0 && !r.isAnswered()
	}

	began, first := time.Now(), l.Progress().Received
	for before := first; time.Since(began) < limit; {
		time.Sleep(session.ShortestSilence)
		seen := l.Progress()
		if seen.IsClosed || (seen.Received > first && seen.Received == before && !isPartial()) {
			return
		}
		before = seen.Received
	}
}
