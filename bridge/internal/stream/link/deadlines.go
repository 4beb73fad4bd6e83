package link

import (
	"context"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/stream/deadline"
	"github.com/serialspan/serialspan/bridge/session"
)

// Driver is the Sink of an owner that checks the dates of commands.
type Driver interface {
	Sink
	// WriteFor is like Write, but returns without an error after the duration d, or when the device has come or gone.
	// isPresent is false if it has waited for an unavailable device.
	WriteFor(p []byte, d time.Duration) (n int, isPresent bool, err error)
	// Expired is called in place of WriteFor for n bytes that are too old. isNewGap is false if the bytes before them
	// were dropped too. isAfterOutage is true if they have waited for the network to return, or for an unavailable device.
	Expired(n int, isNewGap, isAfterOutage bool)
	// ApplySignal is called in place of Apply for a signal. age is 0 if it has no date.
	ApplySignal(ctx context.Context, c session.Control, age time.Duration, isExpired bool)
}

// writeSlice is how long the owner waits for the driver before it checks a command again. A wait that lasts much
// longer was prolonged by a pause of this process, and not by the device.
const writeSlice = 250 * time.Millisecond

// deadlines is an owner's check of dates. Link.mu guards its fields, and its methods lock that mutex.
type deadlines struct {
	link   *Link
	driver Driver // set before the first dated frame, and never changed
	check  deadline.Check
	origin time.Duration // the owner's clock when the link began

	commandAt  time.Duration // when the start of the latest command arrived, on the link's clock
	hasCommand bool
	isStopping bool // see StopReceiving

	arrivedAt     time.Duration // when the latest dated frame arrived, on the owner's clock
	outageAt      time.Duration // when a command last waited for a silent stream or an unavailable device, on that clock
	isAfterOutage bool          // the latest gap is due to an outage
}

// StartClockAt makes the owner's clock begin at origin instead of 0. Call it before the link is used.
func (l *Owner) StartClockAt(origin time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.deadlines.origin = origin
	l.deadlines.arrivedAt = origin
	l.deadlines.outageAt = origin
}

// CheckDates decides whether the consumer of the next stream dates its commands, and returns the clock for ACCEPT.
// It returns nil unless isOffered is true and the link's Sink is a Driver. Call it after Next.
func (l *Owner) CheckDates(isOffered bool) *session.OwnerClock {
	l.mu.Lock()
	defer l.mu.Unlock()

	d := &l.deadlines
	if !isOffered || d.driver == nil {
		l.end.ReportClock(nil)
		return nil
	}

	read := func() session.OwnerClock { return d.check.Clock(d.nowLocked()) }
	l.end.ReportClock(read)
	return new(read())
}

// SetCommandLimit sets the max_stale of the peer's dated commands. It also applies to those that are already queued.
func (l *Owner) SetCommandLimit(limit time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.deadlines.check.Limit == limit {
		return
	}
	l.deadlines.check.Limit = limit
	l.end.SendClock()
	l.flushSoonLocked()
}

// WhileBusy calls work, which must wait only for the device. That time does not count towards the age of commands.
func (l *Link) WhileBusy(work func()) {
	d := &l.deadlines
	l.mu.Lock()
	from, began := d.nowLocked(), time.Now()
	d.check.IsApplying = true
	l.mu.Unlock()

	work()

	l.mu.Lock()
	defer l.mu.Unlock()
	d.check.IsApplying = false
	d.check.Waited(from, time.Since(began))
}

// nowLocked returns the owner's clock.
func (d *deadlines) nowLocked() time.Duration {
	l := d.link
	return d.clockAtLocked(l.sleep.catchUp(l.now(), l.end))
}

// clockAtLocked converts a reading of the link's clock to the owner's.
func (d *deadlines) clockAtLocked(now time.Duration) time.Duration {
	return d.origin + now + d.link.sleep.total
}

// arrivedLocked returns the command of a DATA frame. isRefused means that the owner is stopping, and must deliver
// nothing more.
func (d *deadlines) arrivedLocked(now time.Duration, date session.Date) (c deadline.Command, isRefused bool) {
	if date == (session.Date{}) {
		return deadline.Command{}, false
	}

	if !date.Continues {
		if d.isStopping {
			return deadline.Command{}, true
		}
		d.commandAt = now
		d.hasCommand = true
	}
	now = d.clockAtLocked(now)
	c = deadline.CommandOf(date, now)

	// After an outage, the old stream can deliver its frames before the consumer resumes. A slow link keeps delivering.
	roundTrips := max(c.Allowance-session.MinAllowance, 0)
	if silence := now - max(d.arrivedAt, c.Written); silence >= session.UnackedDeadAfter+roundTrips {
		d.outageAt = now
	}
	d.arrivedAt = now
	return c, false
}

// applySignal is the Sink's Apply for a signal with the date of signalled.
func (d *deadlines) applySignal(ctx context.Context, c session.Control, signalled deadline.Command) {
	d.link.mu.Lock()
	now := d.nowLocked()
	isExpired := d.check.IsExpired(now, signalled)
	d.link.mu.Unlock()

	var age time.Duration
	if signalled.IsDated() {
		age = now - signalled.Written
	}
	d.link.WhileBusy(func() { d.driver.ApplySignal(ctx, c, age, isExpired) })
}

// left returns how much longer c may wait, and the owner's clock.
func (d *deadlines) left(c deadline.Command) (left, now time.Duration) {
	d.link.mu.Lock()
	defer d.link.mu.Unlock()
	now = d.nowLocked()
	return d.check.Left(now, c), now
}

// note records that the driver has accepted n bytes of c, after it was busy from the time from for the duration waited.
func (d *deadlines) note(c deadline.Command, n int, from, waited time.Duration) {
	d.link.mu.Lock()
	defer d.link.mu.Unlock()

	d.check.Waited(from, waited)
	if n > 0 {
		d.check.Wrote(from+waited, c)
	}
}

// tryWrite is the Sink's TryWrite for dated bytes. It leaves expired bytes to write.
func (d *deadlines) tryWrite(p []byte, c deadline.Command) (int, error) {
	left, now := d.left(c)
	if left < 0 {
		return 0, nil
	}

	n, err := d.driver.TryWrite(p)
	d.note(c, n, now, 0)
	return n, err
}

// write is the Sink's Write for dated bytes. Bytes that it drops count as written.
func (d *deadlines) write(p []byte, c deadline.Command) (done int, err error) {
	for done < len(p) && err == nil {
		left, now := d.left(c)
		if left < 0 {
			d.drop(c, len(p)-done)
			return len(p), nil
		}

		var n int
		var isPresent bool
		var waited time.Duration
		began := time.Now()
		n, isPresent, err = d.driver.WriteFor(p[done:], writeSlice)
		if isPresent {
			waited = min(time.Since(began), 2*writeSlice)
		} else {
			d.noteAbsent()
		}

		d.note(c, n, now, waited)
		done += n
	}
	return done, err
}

// noteAbsent records that a command has waited for an unavailable device until now.
func (d *deadlines) noteAbsent() {
	d.link.mu.Lock()
	defer d.link.mu.Unlock()
	d.outageAt = d.nowLocked()
}

// drop drops n bytes of c.
func (d *deadlines) drop(c deadline.Command, n int) {
	l := d.link
	l.mu.Lock()
	isNewGap := d.check.Drop(n)
	if isNewGap {
		waitedForStream := l.connectedAt+l.sleep.total-c.Written >= session.MinAllowance
		d.isAfterOutage = waitedForStream || d.outageAt > max(c.Written, 0)
	}
	isAfterOutage := d.isAfterOutage
	l.mu.Unlock()

	d.driver.Expired(n, isNewGap, isAfterOutage)
}
