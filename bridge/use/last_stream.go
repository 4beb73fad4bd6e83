package use

import (
	"time"

	"github.com/serialspan/serialspan/bridge/internal/lifecycle"
	"github.com/serialspan/serialspan/bridge/session"
)

// lastStream describes the latest stream of a use, and at first the start of the use. Only the goroutine of the use reads and writes it.
type lastStream struct {
	began       time.Time
	slept       time.Duration // Use.slept when the stream began
	lastFrameAt time.Time     // when the owner's last frame was read
	wasStalled  bool          // the stream ended while a response of the owner was overdue
	deviceAway  bool          // the owner's last report was that the device is away
}

// offerOf returns the event for an ACCEPT that the use has not acted on yet.
//
// The silence may be too long, but never too short. It includes each suspend and the last pause of this host since
// the stream began, because frames that are read after those may be much older than they seem.
func (u *Use) offerOf(accept session.Accept) lifecycle.Offered {
	last := u.lastStream
	silence := time.Since(last.lastFrameAt) + u.slept() - last.slept
	if pause := u.reporter.pauses.Last(); pause.Ended.After(last.began) && pause.Began.Before(last.lastFrameAt) {
		silence += pause.Lasted()
	}
	return lifecycle.Offered{Resumed: accept.Resumed, Hold: u.HoldTime(), Silence: silence, DeviceWasAway: last.deviceAway}
}
