package congestion

import "time"

// dropDetectionTime is how long QUIC takes at most to miss a packet that the rate has dropped.
const dropDetectionTime = 5 * time.Second

// tally is what has become of the packets to a member, on all connections.
type tally struct {
	passed       uint64 // bytes that a rate has let pass
	lost         uint64 // packets that the line has lost
	measurements uint64 // round trips that were measured
}

// counter keeps a tally. QUIC counts a packet as lost also if it was dropped because too many waited for the
// rate. That says nothing of the line, and must not lower the rate further.
type counter struct {
	tally
	last         Sample
	pendingDrops uint64 // dropped packets that QUIC does not count as lost yet
	dropAt       time.Duration
}

func (c *counter) add(now time.Duration, s Sample) {
	last := c.last
	c.last = s
	if s.Passed > last.Passed { // it begins anew with a new peer of the tunnel
		c.passed += s.Passed - last.Passed
	}
	if s.Dropped > last.Dropped {
		c.pendingDrops += s.Dropped - last.Dropped
		c.dropAt = now
	}
	if now-c.dropAt >= dropDetectionTime || s.Connection != last.Connection {
		c.pendingDrops = 0
	}
	if s.Connection != last.Connection {
		return
	}
	if s.RoundTrip != last.RoundTrip {
		c.measurements++
	}
	if s.Lost > last.Lost {
		own := min(s.Lost-last.Lost, c.pendingDrops)
		c.lost += s.Lost - last.Lost - own
		c.pendingDrops -= own
	}
}
