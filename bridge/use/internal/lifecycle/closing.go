package lifecycle

import (
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// closing decides whether the last bytes of a closed program are still delivered when another program wants the device.
//
// They normally are: "echo a >PORT; echo b >PORT" must deliver both in an outage. But a program that has waited
// for a response, and then closed, has given up. If its request were delivered, the next program would read the
// response. The wait must be long enough to prove an outage, because a slow device also leaves bytes unacknowledged.
type closing struct {
	// respondedAt is when the owner last responded to an OPEN. It is initially the start of the use, because a use
	// that was resumed from the previous process cannot tell how long its program had already waited.
	respondedAt time.Duration

	isClosed    bool
	closedAt    time.Duration
	hasGivenUp  bool // the program gave up in an outage, and the owner has not responded to an OPEN since
	isAbandoned bool // the Machine has decided to abandon the program's last bytes
}

// ownerResponded records that the owner has responded with an ACCEPT or a CLOSE.
func (c *closing) ownerResponded(now time.Duration) {
	c.respondedAt = now
	c.hasGivenUp = false
}

func (c *closing) programClosed(now time.Duration, e ProgramClosed) {
	if c.isClosed {
		return
	}
	c.isClosed = true
	c.closedAt = now
	silence := min(e.Silence, now-c.respondedAt)
	limit := session.UnackedDeadAfter + e.RoundTrip
	isExempt := e.HasAssist || e.IsHalfClosed
	c.hasGivenUp = e.Unanswered >= limit && silence >= limit && !isExempt
}

func (c *closing) nextProgram(now time.Duration, e NextProgram) Decision {
	isStillSilent := e.Silence >= now-c.closedAt
	if !c.hasGivenUp || !isStillSilent {
		return Decision{}
	}
	c.isAbandoned = true
	return Decision{Action: Abandon}
}
