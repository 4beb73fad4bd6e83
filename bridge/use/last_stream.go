package use

import (
	"time"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use/internal/lifecycle"
)

// lastStream describes the latest stream of a use. Before the first stream, it describes the start of the use. Only
// the use's goroutine accesses it.
type lastStream struct {
	began       time.Time
	slept       time.Duration // the result of Use.slept when the stream began
	lastFrameAt time.Time     // when the owner's last frame was read
	wasStalled  bool          // the stream ended while a response from the owner was overdue
	deviceAway  bool          // the owner last reported that the device is unavailable
}

// offerOf returns the lifecycle event for an ACCEPT that the use has not acted on yet.
//
// The event's Silence may be too long, but is never too short. It includes every suspend and the last pause of this
// host since the stream began, because frames that are read after those may be much older than they seem.
func (c *connector) offerOf(accept session.Accept) lifecycle.Offered {
	u := c.use
	last := c.lastStream
	silence := time.Since(last.lastFrameAt) + u.slept() - last.slept
	if pause := u.reporter.Pauses.Last(); pause.Ended.After(last.began) && pause.Began.Before(last.lastFrameAt) {
		silence += pause.Lasted()
	}
	return lifecycle.Offered{Resumed: accept.Resumed, Hold: u.HoldTime(), Silence: silence, DeviceWasAway: last.deviceAway}
}
