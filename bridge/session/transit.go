package session

import (
	"encoding/binary"
	"errors"
	"time"
)

const (
	// stampSize is the size of the payload of a STAMP frame.
	stampSize = 4 + 4
	// The owner's tolerance for drift grows with the time since the last STAMP. To keep it small, a consumer
	// without data adds a STAMP to its other frames once per stampInterval.
	stampInterval = time.Minute
	// acceptRoundTrips is the longest normal delay of a stream's first STAMP, in round trips. It allows
	// for a lost and retransmitted ACCEPT.
	acceptRoundTrips = 4
)

// ErrLate is returned by Input for data that the network has delayed for too long. The caller must close
// the stream. Another stream can resume the session, and the sender then drops the data if it is stale.
var ErrLate = errors.New("the network delayed data for too long")

// transit detects data that was delayed in the network, so that an old command does not reach the
// device. The sender cannot drop such data, because it has already been sent.
//
// The two hosts' clocks are not synchronised, so each side measures the age of the stream, from its own
// call of Connect. The consumer sends its reading in a STAMP before its data. The owner subtracts that
// reading from its own to get the STAMP's delay. The delay includes a constant, because the two sides
// did not connect at the same moment. So the owner compares it with the smallest delay that it has seen
// on the stream. The excess is the time for which the network held the STAMP back.
//
// For example, the smallest delay so far is 40 ms, and the limit is 3 s. A STAMP that reads 10,000 ms
// arrives when the owner reads 15,040 ms. Its delay is 5,040 ms, which is an excess of 5 s. That is over
// the limit, so Input returns ErrLate for the next DATA frame. With an excess of 1 s, the owner would
// accept DATA for another 2 s, or until the next STAMP sets a new deadline.
type transit struct {
	streamStart time.Duration // when this side connected the current stream

	isStamping  bool          // this side sends STAMPs (it is the consumer)
	nextStampAt time.Duration // when a STAMP is next added to frames other than DATA

	// minDelay is the smallest delay of any STAMP on this stream, adjusted for clock drift. minDelayAt
	// is when the last STAMP arrived and minDelay was updated.
	minDelay, minDelayAt time.Duration
	// deadline is the latest time at which DATA is accepted. Each STAMP sets it. It is 0 until the first
	// STAMP arrives.
	deadline time.Duration
}

// SetStamping makes the End send STAMPs if it has a max_stale, so that the peer can reject data that the
// network has delayed. Only a consumer calls it.
func (e *End) SetStamping() { e.transit.isStamping = true }

// clock returns the age of the stream in milliseconds. It wraps around after 49 days.
func (t *transit) clock(now time.Duration) uint32 {
	return uint32((now - t.streamStart).Milliseconds())
}

// appendStamp appends a STAMP if one is due. hasBytes means that DATA may follow, which always needs a
// STAMP. hasFrames means that other frames are being sent, so a STAMP costs no extra packet.
func (e *End) appendStamp(now time.Duration, dst []byte, hasBytes, hasFrames bool) []byte {
	t := &e.transit
	isDue := hasBytes || (hasFrames && now >= t.nextStampAt)
	if !t.isStamping || e.out.maxStale == 0 || !isDue {
		return dst
	}
	t.nextStampAt = now + stampInterval
	// The limit is at least this side's own timeout for a silent stream. With a shorter limit, the owner
	// would close streams that this side still considers alive.
	limit := max(e.out.maxStale, UnackedDeadAfter+e.trips.allowed)
	dst = binary.BigEndian.AppendUint32(appendHeader(dst, typeStamp, stampSize), t.clock(now))
	return binary.BigEndian.AppendUint32(dst, uint32(min(limit.Milliseconds(), 1<<32-1)))
}

// handleStamp sets the deadline for the DATA that follows a STAMP. It ignores extra payload bytes, so
// that later versions can append fields.
func (e *End) handleStamp(now time.Duration, payload []byte) {
	if len(payload) < stampSize {
		return
	}

	t := &e.transit
	// The conversion to int32 keeps the difference correct when a clock wraps around.
	delay := time.Duration(int32(t.clock(now)-binary.BigEndian.Uint32(payload))) * time.Millisecond
	limit := time.Duration(binary.BigEndian.Uint32(payload[4:])) * time.Millisecond

	// The first STAMP may itself be late, and there is no earlier one to compare it with. So start from
	// the longest normal delay. The peer's clock started when ACCEPT arrived, so that delay includes the
	// ACCEPT's travel time.
	if t.deadline == 0 {
		t.minDelay = acceptRoundTrips * e.trips.allowed
		t.minDelayAt = now
	}

	// Let minDelay rise as fast as the clocks can drift, so that drift is not mistaken for a delay.
	drift := (now - t.minDelayAt) / maxDrift
	t.minDelay = min(delay, t.minDelay+drift)
	t.minDelayAt = now

	extraDelay := delay - t.minDelay
	t.deadline = max(1, now+limit-extraDelay) // at least 1, because 0 means no deadline
}

// addSleep accounts for a suspend of this host. The owner advances its stream clock, because incoming
// data has aged in the meantime. The consumer deliberately leaves its clock behind. Its next STAMP then
// appears late, the owner closes the stream, and the resume drops the stale bytes.
func (t *transit) addSleep(slept time.Duration) {
	if t.isStamping {
		return
	}
	t.streamStart -= slept
	if t.deadline != 0 {
		t.deadline = max(1, t.deadline-slept)
	}
}

// isLate reports whether DATA that arrives now must be rejected.
func (t *transit) isLate(now time.Duration) bool { return t.deadline != 0 && now > t.deadline }
