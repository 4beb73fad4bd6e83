package congestion

import "time"

const (
	// A line is stalled if QUIC measures no round trip for minStall and stallTrips round trips, although long
	// packets leave. Of a round trip, at most stallQueue counts as the line's queue; the rest is the wait for a rate.
	minStall, stallTrips, stallQueue = time.Second, 3, 300 * time.Millisecond
	// stallPackets are the two that QUIC sends when it misses an acknowledgement.
	stallPackets = 2
)

// stall finds a short queue that lets no long packet pass. QUIC counts a packet as lost only when a later one
// is acknowledged, so it reports no loss on such a line.
type stall struct {
	since     time.Duration // of the last round trip, or the last look
	from      Sample        // at since
	isWaiting bool          // a long packet has left since then
	leftAt    time.Duration // when that was seen
}

// look reports whether the line has been stalled since the last look. base is the round trip of the free line.
func (st *stall) look(now, base time.Duration, s Sample) bool {
	from, silence := st.from, max(minStall, stallTrips*min(s.RoundTrip, base+stallQueue))
	switch {
	case s.Connection != from.Connection || s.RoundTrip != from.RoundTrip:
		*st = stall{since: now, from: s}
		return false
	case !st.isWaiting:
		st.isWaiting, st.leftAt = s.SentBytes-from.SentBytes >= longPacket || s.Passed >= from.Passed+longPacket, now
		return false
	case now-st.since < silence, now-st.leftAt < silence/2: // after a pause, the packets need time for an answer
		return false
	}
	*st = stall{since: now, from: s}
	if s.Passed > from.Passed { // with a rate, packets leave later than QUIC sends them
		return s.Passed-from.Passed >= (stallPackets+1)*longPacket
	}
	// Many answers mean that the round trip has only happened to be the same.
	sent, answers := s.Sent-from.Sent, s.Received-from.Received
	return s.SentBytes-from.SentBytes >= max(stallPackets, sent/2)*longPacket && answers <= max(stallPackets, sent/4)
}
