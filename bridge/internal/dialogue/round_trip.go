package dialogue

import (
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/stream/link"
)

// minSamples is the number of values that a period of a window needs. A slow poller would otherwise remember only one.
const minSamples = 9

// window holds the extremes of the values of the last one or two steadyTime. The zero value is empty.
type window struct{ present, before period }

type period struct {
	began       time.Time
	count       int
	least, most time.Duration
}

func (w *window) add(d time.Duration, now time.Time) {
	switch p := &w.present; {
	case p.count == 0:
		*p = period{began: now, least: d, most: d}
		w.before = *p
	case p.count >= minSamples && now.Sub(p.began) >= steadyTime:
		w.before = *p
		*p = period{began: now, least: d, most: d}
	}

	w.present.count++
	w.present.least = min(w.present.least, d)
	w.present.most = max(w.present.most, d)
}

func (w *window) isEmpty() bool        { return w.present.count == 0 }
func (w *window) least() time.Duration { return min(w.present.least, w.before.least) }
func (w *window) most() time.Duration  { return max(w.present.most, w.before.most) }

// roundTrips holds the times that the link has recently needed for a request and its response, without the device's
// part. It is safe for concurrent use.
type roundTrips struct {
	mu  sync.Mutex
	all window
	// lasting has the times that two exchanges in a row have needed. One stall cannot have delayed both.
	lasting  window
	latest   time.Duration
	latestAt time.Time // the end of that exchange
}

// add records an exchange that has begun at sentAt, and has just ended.
func (t *roundTrips) add(d time.Duration, sentAt, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.all.add(d, now)
	if !sentAt.Before(t.latestAt) {
		t.lasting.add(min(d, t.latest), now)
		t.latest = d
		t.latestAt = now
	}
}

// shortest returns the round trip from which a delay is counted.
func (t *roundTrips) shortest() (d time.Duration, isKnown bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.all.least(), !t.all.isEmpty()
}

// spread returns by how much the link has exceeded its shortest round trip without a stall, as a mobile link does.
func (t *roundTrips) spread() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return max(0, t.lasting.most()-t.all.least())
}

// roundTripLocked returns the link's shortest recent round trip, or 0 if nothing is known.
func (d *Dialogue) roundTripLocked() time.Duration {
	if shortest, isKnown := d.memory.roundTrips.shortest(); isKnown || d.link == nil {
		return shortest
	}
	return d.link.Progress().ShortestRoundTrip
}

// toleranceLocked returns the delay that changes nothing for a program that has moved on without a response. If the link
// has slowed it down, it has timed out, whatever is usual for that link. Otherwise it may be on a timer, and want them all.
func (d *Dialogue) toleranceLocked() time.Duration {
	if d.program.isSlowedDown {
		return noticeableDelay
	}
	return noticeableDelay + d.memory.roundTrips.spread()
}

// measureLocked updates r.delay for bytes of its response that have just arrived. Of the time since the request or the
// previous bytes, the owner has stated the device's part as silence. The rest is the link's.
func (d *Dialogue) measureLocked(r *exchange, silence time.Duration, now time.Time) {
	roundTrip := d.roundTripLocked()
	switch {
	case d.standIn.isOn:
		if d.standIn.delaysResponseLocked(r, now) {
			r.delay = r.age(now) - roundTrip
		}
		return
	case !r.heardAt.IsZero():
		r.delay = max(r.delay, now.Sub(r.heardAt)-silence)
		r.heardAt = now
		return
	}

	r.delay = r.age(now) - silence - roundTrip
	if !r.isAcked() { // the bytes have crossed the request, so they would make the round trip seem short
		return
	}

	progress := r.link.Progress()
	r.heardAt = now
	r.lastingDelay = pingedRoundTrip(progress, r.ackedAt, now) - roundTrip
	trips := &d.memory.roundTrips
	if _, isKnown := trips.shortest(); !isKnown && roundTrip > 0 { // a stall may have delayed this very response
		trips.add(roundTrip, r.sentAt, r.sentAt)
	}
	if trip := now.Sub(r.sentAt) - silence; trip >= 0 && r.resumed == progress.Resumed {
		trips.add(trip, r.sentAt, now)
	}
}

// pingedRoundTrip returns the round trip that a PING has measured between the ACK of a request and its response, or 0. A
// stall that has also delayed the response must not count, so the result is at most the time since the PONG.
func pingedRoundTrip(p link.Progress, ackedAt, respondedAt time.Time) time.Duration {
	if p.PongAt.Sub(ackedAt) < p.RoundTrip {
		return 0
	}
	return min(p.RoundTrip, respondedAt.Sub(p.PongAt))
}
