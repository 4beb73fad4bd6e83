package web

import "time"

// remoteClock converts the times in a stream of messages from their sender's clock to this host's. The result is when
// a message would have arrived if it had not waited anywhere.
type remoteClock struct {
	remote time.Duration // time of the latest message
	local  time.Time     // the same on this host
}

// timeOf returns the zero time for a message from before the stream, such as an event of a device's history.
func (c *remoteClock) timeOf(remote time.Duration) time.Time {
	if remote < 0 {
		return time.Time{}
	}

	elapsed := remote - c.remote
	c.remote, c.local = remote, c.local.Add(elapsed+elapsed/1000) // the sender's clock may run 0.1 % slow
	if now := time.Now(); c.local.After(now) {
		c.local = now
	}
	return c.local
}
