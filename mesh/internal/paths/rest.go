package paths

import (
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// IsMetered reports whether this node or the member is on a line that is paid by the byte.
func (p *Paths) IsMetered(id identity.NodeID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.core.isMetered(id)
}

// How long a datagram or probe from a member stands for the answer to a ping of gossip.
const (
	freshInUse   = 5 * time.Second // one interval of gossip's pings
	freshMetered = time.Minute
	// freshRelayed is longer than the pause between two of gossip's digests on a metered line.
	freshRelayed = 70 * time.Minute
)

// IsFresh reports whether gossip need not ping a member: it has a session with us or a metered line,
// it was heard lately, and its path is not lost.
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

// IsLeftToRelay reports whether a metered line and a relay that answers lie between this node and a member
// without a session. The relay pings both of them, and gossip tells what it finds. A ping a minute through it
// would cost 2.5 MB a day for each such member.
func (p *Paths) IsLeftToRelay(id identity.NodeID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.core.isMetered(id) || p.core.openStreams[id] > 0 {
		return false
	}
	route := p.core.peering.Status(id).Route
	return route.IsRelay() && p.core.wasHeardWithin(route.Via, freshMetered) && p.core.wasHeardWithin(id, freshRelayed)
}

// wasHeardWithin reports whether a member has a path, and has sent a datagram or probe within a time; mu is held.
func (c *core) wasHeardWithin(id identity.NodeID, within time.Duration) bool {
	_, heard := c.tunnel.Activity(id)
	if member := c.peers[id]; member != nil {
		heard = max(heard, member.lastProbe)
	}
	return heard > 0 && c.now()-heard < within && !c.peering.Status(id).Route.IsZero()
}

// IsWaiting reports whether a session waits for a path to any member.
func (p *Paths) IsWaiting() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.core.peering.IsWaiting(p.now())
}

// Wrote says that bytes were written to a stream with a member. If nothing comes from the member
// soon, its path is in doubt. Wrote does not block.
func (p *Paths) Wrote(id identity.NodeID) {
	p.core.tunnel.Await(id)
	p.core.plane.Wrote(id)
}

// StreamMoved is plane.Plane.StreamMoved.
func (p *Paths) StreamMoved(id identity.NodeID, writes int) { p.core.plane.StreamMoved(id, writes) }
