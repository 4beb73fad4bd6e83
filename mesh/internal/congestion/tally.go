package congestion

import "time"

// dropDetectionTime is the longest time that QUIC needs to declare a packet lost after pacing has
// dropped it.
const dropDetectionTime = 5 * time.Second

// tally holds the packet statistics for a member, summed over all connections.
type tally struct {
	passed       uint64 // bytes that were sent with pacing
	lost         uint64 // packets that the link has lost
	measurements uint64 // number of round-trip samples
}

// counter updates a tally from samples. QUIC also counts a packet as lost if we dropped it ourselves
// because the pacing queue was full. The counter leaves those packets out, because they say nothing
// about the link and must not lower the rate further.
type counter struct {
	tally
	last         Sample
	pendingDrops uint64 // packets that pacing has dropped, and QUIC has not declared lost yet
	dropAt       time.Duration
}

func (c *counter) add(now time.Duration, s Sample) {
	last := c.last
	c.last = s
	if s.Passed > last.Passed { // Passed restarts at 0 if the tunnel adds the peer again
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
