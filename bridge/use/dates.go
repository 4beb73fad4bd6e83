package use

import (
	"errors"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/stream/age"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/session"
)

// firstTurn measures how long a use waits for its first session while another program has the device. Only the
// use's goroutine calls its methods.
type firstTurn struct {
	clock    *age.Clock
	isWaiter bool // see Options.IsWaiter
	began    time.Time

	hasWaited bool          // an owner has said that the device is in use
	queued    time.Duration // the time spent in the owner's queue
}

// attemptFailed records an attempt that has ended with err after the duration took.
func (t *firstTurn) attemptFailed(err error, took time.Duration) {
	t.hasWaited = t.hasWaited || isInUse(err)
	if closed, ok := errors.AsType[*session.CloseError](err); ok && closed.IsQueued {
		t.queued += took
	}
}

// accepted excuses the wait, if the user has asked for it. A client of a socket has done so by staying connected.
// The program on a PTY cannot know that it is waiting.
func (t *firstTurn) accepted(accept session.Accept, isConnectedClient bool) {
	queued := t.queued + time.Duration(min(accept.QueuedMillis, uint64(time.Hour.Milliseconds())))*time.Millisecond

	switch {
	case t.isWaiter && (t.hasWaited || queued > 0):
		t.clock.Excuse(0)
	case isConnectedClient && queued > 0:
		t.clock.Excuse(max(0, time.Since(t.began)-queued))
	}
}

// period is a span of time.
type period struct{ from, until time.Time }

// waitedForOpen returns how much of the last d the use has spent on getting its first session.
func (u *Use) waitedForOpen(d time.Duration) time.Duration {
	opening := u.opening.Load()
	if opening == nil {
		return 0
	}
	return max(0, min(d-time.Since(opening.until), opening.until.Sub(opening.from)))
}

// limitAge chooses how max_stale is enforced on the next stream. This is the only switch between dates and the
// outage age, for the assists and for Modbus. handshake is the time since the OPEN was sent.
func (c *connector) limitAge(l *link.Consumer, accept session.Accept, target Target, roundTrip, handshake time.Duration) {
	u := c.use
	isDated := l.StartDating(link.Dating{Accept: accept, Handshake: handshake, RoundTrip: roundTrip, Clock: u.Clock})
	if !isDated {
		l.SetMaxStale(time.Duration(accept.StaleMillis) * time.Millisecond)
		l.SetStamping()
	}

	l.OnExpired(func(n uint64, isCongested bool) {
		if isCongested {
			u.reportStale(n, incident.TooOldBehindLine)
		} else {
			u.reportStale(n, u.whyTooOld(l, age.Stamp{}))
		}
	})

	u.mu.Lock()
	defer u.mu.Unlock()
	u.isDated = isDated
}

// whyTooOld returns the reason for commands that l or its owner has just dropped. Without an outage during their life,
// a slow link has delayed them. written is the stamp of the program's current write, or zero.
func (u *Use) whyTooOld(l *link.Consumer, written age.Stamp) string {
	life := l.CommandLimit() + 2*session.MaxAllowance // includes the time for the owner's report
	if written.OutageAge() > 0 || u.Clock.Now().Earlier(life).OutageAge() > 0 {
		return incident.TooOld
	}
	return incident.TooOldBehindLine
}

// StaleLimit returns the device's max_stale. It is 0 if there is none, and for a Modbus bus, whose requests have
// their own deadlines. isKnown is false until an owner has sent the limit.
func (u *Use) StaleLimit() (limit time.Duration, isKnown bool) {
	if u.IsModbus() {
		return 0, true
	}

	u.mu.Lock()
	defer u.mu.Unlock()
	return u.staleLimitLocked(), u.knowsStaleLimit
}

// staleLimitLocked returns the limit, which an owner that checks dates can change during a session. mu is held.
func (u *Use) staleLimitLocked() time.Duration {
	if u.isDated {
		return u.link.CommandLimit()
	}
	return u.staleLimit
}

// IsStale reports whether bytes with this stamp would certainly be dropped if they were sent now.
func (u *Use) IsStale(written age.Stamp) bool {
	limit, _ := u.StaleLimit()

	u.mu.Lock()
	defer u.mu.Unlock()
	if u.isDated {
		return u.link.IsExpired(written.UnexcusedAge())
	}
	return limit > 0 && written.OutageAge() > limit
}

// reportStale notifies the LossObserver and reports an incident, after n bytes for the device were dropped as stale.
func (u *Use) reportStale(n uint64, why string) {
	u.observers.bytesLost(n)
	u.Report(incident.Lost(incident.ToDevice, n, why))
}
