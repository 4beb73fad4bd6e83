package use

import "time"

// lastStream describes the latest stream of a use. Before the first stream, it describes the start of the use. Only
// the use's goroutine accesses it.
type lastStream struct {
	began       time.Time
	slept       time.Duration // the result of Use.slept when the stream began
	lastFrameAt time.Time     // when the owner's last frame was read
	wasStalled  bool          // the stream ended while a response from the owner was overdue
	deviceAway  bool          // the owner last reported that the device is unavailable
}

// silence returns lifecycle.Offered.Silence. It may be too long, but is never too short. It includes every suspend and the
// last pause of this host since the stream began, because frames that are read after those may be much older than they seem.
func (c *connector) silence() time.Duration {
	u := c.use
	last := c.lastStream
	silence := time.Since(last.lastFrameAt) + u.slept() - last.slept
	if pause := u.reporter.Pauses.Last(); pause.Ended.After(last.began) && pause.Began.Before(last.lastFrameAt) {
		silence += pause.Lasted()
	}
	return silence
}
