package paths

import (
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// slowForGossip is the round trip from which an answer may miss gossip's timeout of 3 s.
const slowForGossip = 2 * time.Second

// RoundTrip returns the latest round trip to a member, with the time in queues; 0: none was measured.
// While there is no path, it is that of the last one.
func (p *Paths) RoundTrip(id identity.NodeID) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.core.roundTrip(id)
}

// IsSlow reports whether a member has a path that is too slow for gossip's pings. The loss of that path
// then shows that the member is gone.
func (p *Paths) IsSlow(id identity.NodeID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.core.roundTrip(id) >= slowForGossip && !p.core.peering.Status(id).Route.IsZero()
}

// RenewAfter returns the outage after which a new QUIC connection to a member is better than the old one.
// The back-off of the old one takes 0.7 to 5.6 s, a new one 16 ms at a round trip of 10 ms.
//
// On a full line a new one takes seconds, and the outage may have been only its queue. So the limit grows up to
// one round trip more than the second in which a fast path is lost. But a connection that is kept
// repeats old commands. Only a member with stamps refuses them, so for others the limit does not grow.
func (p *Paths) RenewAfter(id identity.NodeID) time.Duration {
	const least = 300 * time.Millisecond
	p.mu.Lock()
	defer p.mu.Unlock()
	if member := p.core.peers[id]; member == nil || !member.stamps {
		return least
	}
	roundTrip := p.core.roundTrip(id)
	return min(least+2*roundTrip, time.Second) + roundTrip
}
