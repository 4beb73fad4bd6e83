package device

import (
	"time"

	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/session"
)

// startHoldTimer arranges for the session to end when it has had no stream for its hold time.
func (a *arbiter) startHoldTimer(l *lease) { a.startHoldTimerFor(l, a.holdTime(l)) }

// startHoldTimerFor is like startHoldTimer, but uses the given limit. No consumer can reach this host while it is
// paused, so the hold time restarts after a pause.
func (a *arbiter) startHoldTimerFor(l *lease, limit time.Duration) {
	l.link.Hold(limit, func() {
		if left := a.pauses.Left(a.holdTime(l)); left > 0 {
			a.startHoldTimerFor(l, left)
			return
		}

		if a.beginLinger(l) {
			return
		}

		lasted := max(a.holdTime(l), l.link.HeldFor()) // the rule's hold may have been lowered during the outage
		if isLingering(l) {
			lasted = session.Linger
		}
		a.leases.spawn(func() { // does nothing if the device has stopped; Run then ends all sessions
			a.log.Info("hold time expired, device released", "session", l.link.ID, "node", l.peer)
			l.report(incident.Incident{Kind: incident.Hangup, Text: "{program} did not respond for {time}, so its session was ended", Lasted: lasted})
			a.end(l, session.CloseError{Code: session.CodeCannotResume, Text: "hold time expired"})
		})
	})
}

// applyHold applies the rule's hold time to the sessions that are already open, and tells their consumers. In an
// outage, the new time counts from the start of that outage.
func (a *arbiter) applyHold() {
	a.leases.gate <- struct{}{} // wait for any OPEN that is being decided under the old rule
	defer func() { <-a.leases.gate }()

	for _, l := range a.leases.all() {
		hold := a.holdTime(l)
		l.link.ChangeHold(hold)

		// If the control does not fit, the consumer learns the time from its next ACCEPT.
		if hold != l.sentHold && l.link.OfferControl(session.Control{Kind: session.KindHold, Millis: uint64(hold.Milliseconds())}) {
			l.sentHold = hold
		}
	}
}
