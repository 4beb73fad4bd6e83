package paths

import (
	"sync"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/congestion"
	"github.com/serialspan/serialspan/mesh/internal/plane"
)

const (
	// congestedFor is how long a link counts as congested after congestion was detected. Packets are not
	// repeated during this time. It is longer than the gap between packets needs to shrink to the point
	// where the link is congested again.
	congestedFor = 30 * time.Second
	// slowForGossip is the round-trip time from which a response may miss gossip's timeout of 3 s.
	slowForGossip = 2 * time.Second
)

// Quality tracks the latency and the congestion of the link to each member.
type Quality struct {
	*base
	core *core

	// gaugesMu guards gauges. It is separate from base.mu, so that a session's write does not have to
	// wait for base.mu. No other lock is acquired while it is held.
	gaugesMu sync.Mutex
	// gauges has an entry for each member with which this host has had a session.
	gauges map[identity.NodeID]*congestion.Gauge
}

// Observe records the current counters of a connection to a member. It returns the gap to leave between
// small packets, or 0 if the link is not congested.
//
// Repeated packets would make congestion worse, so this host stops repeating packets on a congested
// link. It also stops reporting loss, which makes the member stop repeating too.
func (q *Quality) Observe(id identity.NodeID, s congestion.Sample) (gap time.Duration) {
	s.Passed, s.Dropped = q.core.tunnel.Spread(id)
	q.gaugesMu.Lock()
	if q.gauges[id] == nil {
		q.gauges[id] = new(congestion.Gauge)
	}
	gap, found := q.gauges[id].Observe(q.now(), s)
	rate := q.gauges[id].Rate()
	q.gaugesMu.Unlock()

	q.core.tunnel.SetRate(id, rate)
	if found == congestion.Nothing {
		return gap
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	if member := q.core.peers[id]; member != nil && found == congestion.Full {
		member.congestedUntil = q.now() + congestedFor
		q.core.plane.SetLoss(id, plane.Report{})
	} else if member != nil {
		member.congestedUntil = 0
	}
	return gap
}

// Moved records that packets to a member now use a different path. See congestion.Gauge.Moved.
func (q *Quality) Moved(id identity.NodeID) {
	q.gaugesMu.Lock()
	defer q.gaugesMu.Unlock()
	if gauge := q.gauges[id]; gauge != nil {
		gauge.Moved()
	}
}

// forget deletes a member's gauge.
func (q *Quality) forget(id identity.NodeID) {
	q.gaugesMu.Lock()
	defer q.gaugesMu.Unlock()
	delete(q.gauges, id)
}

// IsFull reports whether the link to a member was congested within the last congestedFor.
func (q *Quality) IsFull(id identity.NodeID) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.core.isCongested(id)
}

// hasLowBandwidth reports whether there is evidence that long packets would queue on the link to a
// member.
func (q *Quality) hasLowBandwidth(id identity.NodeID) bool {
	// One half of a split datagram takes this long to transmit at 140 kbit/s.
	const slowHalfGap = 40 * time.Millisecond

	q.mu.Lock()
	isQueueing := q.core.isCongested(id) || q.core.isReturning(id)
	q.mu.Unlock()
	return isQueueing || q.core.tunnel.HalvesApart(id) >= slowHalfGap
}

// Silence returns the time since the last datagram from a member arrived.
func (q *Quality) Silence(id identity.NodeID) time.Duration {
	_, heard := q.core.tunnel.Activity(id)
	return q.now() - heard
}

// RoundTrip returns the latest round-trip time to a member, including time spent in queues. It returns 0
// if none was measured. While the member has no path, it returns the value of the last path.
func (q *Quality) RoundTrip(id identity.NodeID) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.core.roundTrip(id)
}

// IsSlow reports whether a member has a path that is too slow for gossip's pings. Such a member is
// detected as gone by the loss of its path instead.
func (q *Quality) IsSlow(id identity.NodeID) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.core.roundTrip(id) >= slowForGossip && !q.core.peering.Status(id).Route.IsZero()
}

// RenewAfter returns the length of an outage after which it is better to open a new QUIC connection to a
// member than to keep the old one. The old connection needs 0.7 to 5.6 s to recover from its back-off. A
// new one needs 16 ms, at a round-trip time of 10 ms.
//
// On a congested link a new connection takes seconds, and the apparent outage may have been only
// queueing delay. So the result grows with the round-trip time. Its maximum is one second, in which a
// fast path is declared lost, plus one round trip.
func (q *Quality) RenewAfter(id identity.NodeID) time.Duration {
	const minOutage = 300 * time.Millisecond
	q.mu.Lock()
	defer q.mu.Unlock()
	if member := q.core.peers[id]; member == nil || !member.hasProbed() {
		return minOutage
	}
	roundTrip := q.core.roundTrip(id)
	return min(minOutage+2*roundTrip, time.Second) + roundTrip
}
