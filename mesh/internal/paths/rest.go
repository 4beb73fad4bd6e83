package paths

import (
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// IsMetered reports whether this host or the member has a link that is billed by the byte.
func (p *Paths) IsMetered(id identity.NodeID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.core.isMetered(id)
}

// These constants set how long a datagram or probe from a member can replace the response to a gossip
// ping.
const (
	freshInUse   = 5 * time.Second // one interval of gossip pings
	freshMetered = time.Minute
	// freshRelayed is longer than the interval between two gossip digests on a metered link.
	freshRelayed = 70 * time.Minute
)

// IsFresh reports whether gossip can skip its ping of a member. This requires that the member has a
// path, and has sent something recently. It applies only to members with an open session or a metered
// link.
func (p *Paths) IsFresh(id identity.NodeID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	within := freshInUse
	if p.core.isMetered(id) {
		within = freshMetered
	} else if p.core.openStreams[id] == 0 {
		return false
	}
	return p.core.wasHeardWithin(id, within)
}

// IsLeftToRelay reports whether this host leaves it to a relay to monitor a member. It does if the link
// is metered, no session is open, the path leads through a relay that responds, and the member has sent
// something within freshRelayed.
//
// The relay pings both hosts, and gossip spreads the result. One ping a minute through the relay would
// cost 2.5 MB a day for each such member.
func (p *Paths) IsLeftToRelay(id identity.NodeID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.core.isMetered(id) || p.core.openStreams[id] > 0 {
		return false
	}
	route := p.core.peering.Status(id).Route
	return route.IsRelay() && p.core.wasHeardWithin(route.Via, freshMetered) && p.core.wasHeardWithin(id, freshRelayed)
}

// wasHeardWithin reports whether a member has a path, and has sent a datagram or a probe within the
// given time. The caller holds mu.
func (c *core) wasHeardWithin(id identity.NodeID, within time.Duration) bool {
	_, heard := c.tunnel.Activity(id)
	if member := c.peers[id]; member != nil {
		heard = max(heard, member.lastProbe)
	}
	return heard > 0 && c.now()-heard < within && !c.peering.Status(id).Route.IsZero()
}

// IsWaiting reports whether a session is waiting for a path to any member.
func (p *Paths) IsWaiting() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.core.peering.IsWaiting(p.now())
}

// Wrote records that bytes were written to a stream with a member. If nothing arrives from the member
// soon, its path becomes suspect. Wrote does not block.
func (p *Paths) Wrote(id identity.NodeID) {
	p.core.tunnel.Await(id)
	p.core.plane.Wrote(id)
}

// StreamMoved records that a stream with a member has carried bytes. See plane.Plane.StreamMoved for the
// meaning of writes.
func (p *Paths) StreamMoved(id identity.NodeID, writes int) { p.core.plane.StreamMoved(id, writes) }
