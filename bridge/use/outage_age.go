package use

import (
	"errors"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/stream/age"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/session"
)

// This file records the outages from which package age computes the outage age. The assists, Modbus and owners that
// check no dates need that, and so do callers of Stamp for the time in their own queues.

// outageRecorder tells the use's age.Clock when the device cannot be reached. Only the use's goroutine calls its
// methods.
type outageRecorder struct {
	clock        *age.Clock
	isWaiter     bool // see Options.IsWaiter
	attemptBegan time.Time
}

// normalDelay returns the longest time for which a reachable owner may keep the use waiting.
func normalDelay(roundTrip time.Duration) time.Duration {
	return session.UnackedPingAfter + dialRoundTrips*roundTrip
}

func (r *outageRecorder) attemptBegins() { r.attemptBegan = time.Now() }

// attemptFailed records an attempt to connect that has ended with err.
func (r *outageRecorder) attemptFailed(err error) {
	if r.isWaitForTurn(err) {
		r.clock.EndOutage()
		return
	}
	r.clock.BeginOutage(time.Since(r.attemptBegan))
}

// isWaitForTurn reports whether err means that another program has the device, and the user has chosen to wait.
func (r *outageRecorder) isWaitForTurn(err error) bool {
	if closed, ok := errors.AsType[*session.CloseError](err); ok && closed.IsQueued {
		return true
	}
	return isInUse(err) && r.isWaiter
}

// isInUse reports whether err is a refusal because other programs have the device.
func isInUse(err error) bool {
	return errors.Is(err, session.CodeBusy) || errors.Is(err, session.CodeOccupied) || errors.Is(err, session.CodeFull)
}

// accepted records a successful attempt. An outage of a few seconds does not make an attempt fail, but only
// delays it.
func (r *outageRecorder) accepted(accept session.Accept, roundTrip time.Duration, isDeviceAway bool) {
	took := time.Since(r.attemptBegan)
	queued := time.Duration(min(accept.QueuedMillis, uint64(took.Milliseconds()))) * time.Millisecond
	if delay := took - queued; delay > normalDelay(roundTrip) {
		r.clock.BeginOutage(delay)
	}

	r.deviceReported(isDeviceAway)
}

// deviceReported records whether the owner has the device.
func (r *outageRecorder) deviceReported(isAway bool) {
	if isAway {
		r.clock.BeginOutage(0)
	} else {
		r.clock.EndOutage()
	}
}

// streamEnded records the end of a stream on which a response was overdue by stalled. hasBroken is false if this
// side has ended the stream.
func (r *outageRecorder) streamEnded(stalled, roundTrip time.Duration, hasBroken bool) {
	if hasBroken || stalled > normalDelay(roundTrip) {
		r.clock.BeginOutage(stalled)
	}
}

// NoteUnreachable counts the caller's wait for a session as an outage. The use itself records an outage only after an
// attempt to connect has ended. A caller that times out earlier must call this before it sends its queued bytes.
func (u *Use) NoteUnreachable(waited time.Duration) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if !u.hasSession && !u.isOver { // otherwise nothing would end the outage
		u.Clock.BeginOutage(waited)
	}
}

// burstStamps gives all parts of a burst that has waited the stamp of its first part. The session sees only when
// the parts reach it. It could otherwise drop the start of a command, and deliver the slightly younger rest.
type burstStamps struct {
	first     age.Stamp
	hasWaited bool
	lastRead  time.Time
}

// stampOf returns the stamp with which a program's next bytes enter the session.
func (b *burstStamps) stampOf(written age.Stamp) age.Stamp {
	readAt := written.ReadAt()
	continuesBurst := readAt.Sub(b.lastRead) <= session.BurstPause && readAt.Sub(b.first.ReadAt()) <= session.MaxBurst
	b.lastRead = readAt

	if !continuesBurst || !b.hasWaited {
		b.first = written
		b.hasWaited = written.OutageAge() > session.BurstPause
	}
	return written.WithAgeOf(b.first)
}

// dropBeforeAssist reports whether n bytes are too old to be passed to the assist, which would acknowledge them
// and apply its own, longer limit. If so, it counts them as lost. For bytes that have waited, it blocks until the
// limit is known.
func (u *Use) dropBeforeAssist(n int, written age.Stamp) (isDropped bool, err error) {
	if written.OutageAge() <= session.BurstPause {
		return false, nil
	}

	u.mu.Lock()
	for !u.knowsStaleLimit && !u.isOver && !u.suspended {
		u.changed.Wait()
	}
	if u.isOver {
		u.mu.Unlock()
		return false, link.ErrClosed
	}
	isStale := !u.knowsStaleLimit || (u.staleLimit > 0 && written.OutageAge() > u.staleLimit)
	if isStale {
		u.counters.countLoss(uint64(n))
	}
	u.mu.Unlock()

	if isStale {
		u.reportStale(uint64(n), incident.TooOld)
	}
	return isStale, nil
}
