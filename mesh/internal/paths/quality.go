package paths

import (
	"sync"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/congestion"
)

const (
	// congestedFor is how long packets are not repeated after their line was full. It is longer than the time
	// in which a gap between packets shrinks until the line is full again.
	congestedFor = 30 * time.Second
	// slowForGossip is the round trip from which an answer may miss gossip's timeout of 3 s.
	slowForGossip = 2 * time.Second
)

// Quality knows how slow and how full the line to each member is.
type Quality struct {
	*base
	core *core

	gaugesMu sync.Mutex                            // a leaf, so that a session's write need not wait for base.mu
	gauges   map[identity.NodeID]*congestion.Gauge // of the members with which this node has had a session
}

// Observe takes the present counts of a connection to a member, and returns the gap between small packets; 0: the
// line is free. Repeats would make a full line worse, so they stop. The member's repeats stop too, since it gets no
// report of loss.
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
		q.core.plane.SetLoss(id, 0)
	} else if member != nil {
		member.congestedUntil = 0
	}
	return gap
}

// Moved says that packets to a member take another path; see congestion.Gauge.Moved.
func (q *Quality) Moved(id identity.NodeID) {
	q.gaugesMu.Lock()
	defer q.gaugesMu.Unlock()
	if gauge := q.gauges[id]; gauge != nil {
		gauge.Moved()
	}
}

// IsFull reports whether the line to a member was full within fullFor.
func (q *Quality) IsFull(id identity.NodeID) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.core.isCongested(id)
}

// hasLowBandwidth reports whether there is a sign that long packets would queue on the line to a member.
func (q *Quality) hasLowBandwidth(id identity.NodeID) bool {
	// A half takes that long at 140 kbit/s.
	const slowHalfGap = 40 * time.Millisecond
	return q.IsFull(id) || q.core.tunnel.HalvesApart(id) >= slowHalfGap
}

// Silence returns how long no datagram has come from a member.
func (q *Quality) Silence(id identity.NodeID) time.Duration {
	_, heard := q.core.tunnel.Activity(id)
	return q.now() - heard
}

// RoundTrip returns the latest round trip to a member, with the time in queues; 0: none was measured.
// While there is no path, it is that of the last one.
func (q *Quality) RoundTrip(id identity.NodeID) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.core.roundTrip(id)
}

// IsSlow reports whether a member has a path that is too slow for gossip's pings. The loss of that path
// then shows that the member is gone.
func (q *Quality) IsSlow(id identity.NodeID) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.core.roundTrip(id) >= slowForGossip && !q.core.peering.Status(id).Route.IsZero()
}

// RenewAfter returns the outage after which a new QUIC connection to a member is better than the old one.
// The back-off of the old one takes 0.7 to 5.6 s, a new one 16 ms at a round trip of 10 ms.
//
// On a full line a new one takes seconds, and the outage may have been only its queue. So the limit grows up to
// one round trip more than the second in which a fast path is lost. But the old connection
// repeats old commands. Only a member with stamps refuses them, so for others the limit does not grow.
func (q *Quality) RenewAfter(id identity.NodeID) time.Duration {
	const minOutage = 300 * time.Millisecond
	q.mu.Lock()
	defer q.mu.Unlock()
	if member := q.core.peers[id]; member == nil || !member.supportsStamps {
		return minOutage
	}
	roundTrip := q.core.roundTrip(id)
	return min(minOutage+2*roundTrip, time.Second) + roundTrip
}
