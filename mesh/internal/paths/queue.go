package paths

import (
	"time"

	"github.com/serialspan/serialspan/mesh/internal/congestion"
	"github.com/serialspan/serialspan/mesh/peering"
)

// Each slower round trip raises the fastest by up to 1/followBy of their difference, because the route may have become longer.
const followBy = 32

// probedQueue finds a queue on the way to a member by the round trips of probes. Unlike congestion.Gauge, it
// works without a stream, and on the side that only receives.
type probedQueue struct {
	route   peering.Route
	fastest time.Duration // round trip by that route
	// The probes that one stall holds up are judged alike: fastest rises to next only for a probe that left after since.
	next, since time.Duration
	jam         jam // ends after jamFor, even if jitter keeps delaying probes
}

func (q *probedQueue) note(now time.Duration, r peering.Route, roundTrip time.Duration) {
	if r != q.route {
		q.route, q.fastest, q.next = r, roundTrip, roundTrip
	}
	if now-roundTrip >= q.since {
		q.fastest, q.since = q.next, now
	}
	if congestion.IsQueued(roundTrip, q.fastest) {
		q.jam.note(now)
	}
	maxRise := max(q.fastest/2, time.Millisecond) // so a LAN still counts as one after a few stalls
	q.fastest = min(q.fastest, roundTrip)
	q.next = q.fastest + min((roundTrip-q.fastest)/followBy, maxRise)
}
