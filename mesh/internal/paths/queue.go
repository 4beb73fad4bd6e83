package paths

import (
	"time"

	"github.com/serialspan/serialspan/mesh/peering"
)

const (
	// A probe has waited in a queue if it took minQueue longer than the fastest. That is more than the jitter of
	// Wi-Fi and LTE.
	minQueue = 150 * time.Millisecond
	// A round trip below lanTrip is that of a LAN. There a late answer rather comes from a busy host.
	lanTrip = 10 * time.Millisecond
	// The fastest round trip follows each slower one by one part in followBy, because the route may have become longer.
	followBy = 32
)

// probedQueue finds a queue on the way to a member by the round trips of probes. Unlike package congestion, it
// works without a stream, and on the side that only receives.
type probedQueue struct {
	route   peering.Route
	fastest time.Duration // round trip by that route
	jam     jam           // so jitter that goes on does not count for ever
}

func (q *probedQueue) note(now time.Duration, r peering.Route, roundTrip time.Duration) {
	if r != q.route {
		q.route, q.fastest = r, roundTrip
	}
	if q.fastest >= lanTrip && roundTrip-q.fastest >= minQueue {
		q.jam.note(now)
	}
	q.fastest = min(roundTrip, q.fastest+(roundTrip-q.fastest)/followBy)
}
