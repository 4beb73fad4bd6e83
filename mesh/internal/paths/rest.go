package paths

import (
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/probe"
	"github.com/serialspan/serialspan/mesh/peering"
)

// takeAbilities notes what a member announces in a probe; mu is held.
func (p *Paths) takeAbilities(id identity.NodeID, by peering.Route, opened probe.Probe) {
	member := p.peers[id]
	member.noteNear(by, opened.Near)
	member.probed, member.joinsHalves, member.rests, member.stamps = p.now(), opened.Halves, opened.Rests, opened.Stamps
	p.setPace(id)
	if r := p.peering.Status(id).Route; !r.IsZero() {
		p.tunnel.SetHalves(id, p.cuts(id, r)) // the MTU of a link may have changed
	}
}

// setPace tells peering how closely to watch the path to a member; mu is held.
func (p *Paths) setPace(id identity.NodeID) {
	pace := peering.Resting
	switch {
	case !p.peers[id].rests:
		pace = peering.Eager
	case p.isMetered(id):
		pace = peering.Metered
	}
	p.peering.SetPace(id, pace)
}

// IsMetered reports whether this node or the member is on a line that is paid by the byte.
func (p *Paths) IsMetered(id identity.NodeID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.isMetered(id)
}

func (p *Paths) isMetered(id identity.NodeID) bool {
	return p.cfg.Metered || p.peers[id] != nil && p.peers[id].metered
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
	if p.isMetered(id) {
		within = freshMetered
	} else if p.openStreams[id] == 0 {
		return false
	}
	return p.isHeard(id, within)
}

// IsLeftToRelay reports whether a metered line and a relay that answers lie between this node and a member
// without a session. The relay pings both of them, and gossip tells what it finds. A ping a minute through it
// would cost 2.5 MB a day for each such member.
func (p *Paths) IsLeftToRelay(id identity.NodeID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.isMetered(id) || p.openStreams[id] > 0 {
		return false
	}
	route := p.peering.Status(id).Route
	return route.IsRelay() && p.isHeard(route.Via, freshMetered) && p.isHeard(id, freshRelayed)
}

// Silence returns how long no datagram has come from a member.
func (p *Paths) Silence(id identity.NodeID) time.Duration {
	_, heard := p.tunnel.Activity(id)
	return p.now() - heard
}

// isHeard reports whether a member has a path, and has sent a datagram or probe within a time; mu is held.
func (p *Paths) isHeard(id identity.NodeID, within time.Duration) bool {
	_, heard := p.tunnel.Activity(id)
	if member := p.peers[id]; member != nil {
		heard = max(heard, member.probed)
	}
	return heard > 0 && p.now()-heard < within && !p.peering.Status(id).Route.IsZero()
}

// IsWaiting reports whether a session waits for a path to any member.
func (p *Paths) IsWaiting() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.peering.IsWaiting(p.now())
}

// Wrote says that bytes were written to a stream with a member. If nothing comes from the member
// soon, its path is in doubt. Wrote does not block.
func (p *Paths) Wrote(id identity.NodeID) {
	p.tunnel.Await(id)
	p.plane.Wrote(id)
}

// StreamMoved is plane.Plane.StreamMoved.
func (p *Paths) StreamMoved(id identity.NodeID, writes int) { p.plane.StreamMoved(id, writes) }

// takeUnanswered passes on to peering which members have not acknowledged data. That matters for
// those with a session, and for relays; mu is held.
func (p *Paths) takeUnanswered() {
	for id, since := range p.notes.takeUnanswered() {
		if member := p.peers[id]; member != nil && (p.openStreams[id] > 0 || member.isRelay) {
			p.peering.Measured(id, p.streamRoundTrip(id))
			p.peering.Unanswered(id, since)
		}
	}
}

// LeavesSearchToRelay reports whether this node is metered and has a path to a home relay. That relay
// looks for missing members too, and gossip tells of those that it finds.
func (p *Paths) LeavesSearchToRelay() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.cfg.Metered && len(p.own.homeRelays) > 0
}
