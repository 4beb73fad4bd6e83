package device

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/link"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// lease is one consumer's right to a device, with the session that uses it.
type lease struct {
	link *link.Link
	role role
	// report passes on an incident of the session; see core.report.
	report func(incident.Incident)
	peer   identity.NodeID
	kind   string // "pty", "tcp", "console" ...
	user   string // on the peer's machine, or "claim" and its name
	// claimed: the OPEN had a Claim.
	claimed      bool
	began        time.Time
	sleptAtStart time.Duration // Config.Slept when it began
	// readOnly: nothing that the consumer sends reaches the device.
	readOnly bool
	// frameless: the consumer can't change data bits and parity.
	frameless bool
	// predecessor is the ended session that the first OPEN wanted to resume; nil: there is none.
	predecessor *predecessor

	account

	metered         atomic.Bool // a line between the two nodes is paid by the byte
	unopened        atomic.Bool // no program has the consumer's port open
	awaitsLastReply atomic.Bool // its application only waits for a last reply

	attempt   uint64 // of its newest OPEN; guarded by leaseSet.gate
	sentUsers string // the other users, as the consumer was last told; only tellUsers uses it
	sentModem int    // modem lines as the consumer was last told, plus 1; guarded by modem.telling
}

// isBrowserTab reports whether the consumer is the serial monitor in a browser tab.
func (l *lease) isBrowserTab() bool { return l.kind == "browser" }

// sessionClock returns the clock on which the consumer of l sets the deadlines of its commands. It runs on
// while this host is suspended.
func (c *core) sessionClock(l *lease) time.Duration {
	return time.Since(l.began) + c.config.Slept() - l.sleptAtStart
}

// predecessor is an ended session whose ID a new one has taken over.
type predecessor struct {
	next uint64 // the offset at which its consumer wanted to go on
}

// isUnconfirmed reports whether l succeeds a session, and nothing shows that its consumer knows that.
// A consumer sends no frame before it has the ACCEPT.
func (l *lease) isUnconfirmed() bool { return l.predecessor != nil && !l.link.HasHeard() }

// mayMeanPredecessor reports whether an OPEN that resumes may still mean the predecessor of l.
func (l *lease) mayMeanPredecessor(open session.Open) bool {
	return l.isUnconfirmed() && open.Next == l.predecessor.next
}

// minHold is how long the session outlives its stream even if the rule's hold time is
// shorter.
func (l *lease) minHold() time.Duration {
	switch hold := l.role.minHold(); {
	case l.claimed:
		return session.ClaimHold
	case hold == 0 && l.metered.Load():
		return session.MeteredHold
	default:
		return hold
	}
}

// usedBy describes what has the device, to follow the node's name: " (console of user 1000)".
func (l *lease) usedBy() string {
	switch {
	case l.claimed:
		return " (" + l.user + ", which must end first)"
	case l.kind == "" && l.user == "":
		return ""
	case l.user == "":
		return " (" + l.kind + ")"
	}
	return " (" + cmp.Or(l.kind, "program") + " of " + l.user + ")"
}

// sendResult sends the result of a control. It leaves before the acknowledgement of that
// control, so that a program that waits for the acknowledgement has the result by then.
func (l *lease) sendResult(c session.Control) {
	if l.link.OfferControl(c) {
		l.link.Flush()
	}
}
