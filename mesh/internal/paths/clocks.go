package paths

import (
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/probe"
)

// Clocks has the latest reading of each member's Config.Clock. The readings arrive in probe requests and in gossip's
// packets, so they cost no datagram of their own.
type Clocks struct {
	*base
	core *core
}

// heardClock is a reading of a member's clock.
type heardClock struct {
	reading probe.Clock
	at      time.Duration // when it arrived
}

// Of returns the latest reading from the member's current process, and the time since it arrived. The reading is zero
// if there is none, or if the member has no path.
func (c *Clocks) Of(id identity.NodeID) (reading probe.Clock, age time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	member := c.core.peers[id]
	if member == nil || c.core.peering.Status(id).Route.IsZero() {
		return probe.Clock{}, 0
	}
	return member.clock.reading, c.now() - member.clock.at
}

// Own returns a reading of this host's clock for Note on another host, or nil if this host has no clock.
func (c *Clocks) Own() []byte { return c.core.ownClock().Bytes() }

// Note records a result of Own that has just arrived from a member.
func (c *Clocks) Note(id identity.NodeID, encoded []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.core.noteClock(id, probe.ParseClock(encoded))
}

func (c *core) ownClock() probe.Clock {
	if c.cfg.Clock == nil {
		return probe.Clock{}
	}
	return c.cfg.Clock()
}

// noteClock records a reading, unless it is zero. The caller holds mu.
func (c *core) noteClock(id identity.NodeID, reading probe.Clock) {
	if member := c.peers[id]; member != nil && reading.Process != 0 {
		member.clock = heardClock{reading, c.now()}
	}
}
