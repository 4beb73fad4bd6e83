package session

import (
	"encoding/binary"
	"errors"
	"time"
)

const (
	// transitSize is the size of the payload of a TRANSIT frame.
	transitSize = 4 + 4
	// The owner's tolerance for drift grows with the time since the last TRANSIT. To keep it small, a consumer
	// without data adds a TRANSIT to its other frames once per transitInterval.
	transitInterval = time.Minute
	// acceptRoundTrips is the longest normal delay of a stream's first TRANSIT, in round trips. It allows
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
// call of Connect. The consumer sends its reading in a TRANSIT before its data. The owner subtracts that
// reading from its own to get the TRANSIT's delay. The delay includes a constant, because the two sides
// did not connect at the same moment. So the owner compares it with the smallest delay that it has seen
// on the stream. The excess is the time for which the network held the TRANSIT back.
//
// For example, the smallest delay so far is 40 ms, and the limit is 3 s. A TRANSIT that reads 10,000 ms
// arrives when the owner reads 15,040 ms. Its delay is 5,040 ms, which is an excess of 5 s. That is over
// the limit, so Input returns ErrLate for the next DATA frame. With an excess of 1 s, the owner would
// accept DATA for another 2 s, or until the next TRANSIT sets a new deadline.
type transit struct {
	streamStart time.Duration // when this side connected the current stream

	isSender   bool          // this side sends TRANSIT frames (it is the consumer)
	nextSendAt time.Duration // when a TRANSIT is next added to frames other than DATA

	// minDelay is the smallest delay of any TRANSIT on this stream, adjusted for clock drift. minDelayAt
	// is when the last TRANSIT arrived and minDelay was updated.
	minDelay, minDelayAt time.Duration
	// deadline is the latest time at which DATA is accepted. Each TRANSIT sets it. It is 0 until the first
	// TRANSIT arrives.
	deadline time.Duration
}

// SetStamping makes the End send TRANSIT frames if it has a max_stale, so that the peer can reject data that the
// network has delayed. Only a consumer calls it. It is unrelated to age.Stamp.
func (t *transit) SetStamping() { t.isSender = true }

// clock returns the age of the stream in milliseconds. It wraps around after 49 days.
func (t *transit) clock(now time.Duration) uint32 {
	return uint32((now - t.streamStart).Milliseconds())
}

// appendTransit appends a TRANSIT if one is due. hasBytes means that DATA may follow, which always needs a
// TRANSIT. hasFrames means that other frames are being sent, so a TRANSIT costs no extra packet.
func (t *transit) appendTransit(now time.Duration, dst []byte, maxStale, roundTrip time.Duration, hasBytes, hasFrames bool) []byte {
	isDue := hasBytes || (hasFrames && now >= t.nextSendAt)
	if !t.isSender || maxStale == 0 || !isDue {
		return dst
	}
	t.nextSendAt = now + transitInterval
	// The limit is at least this side's own timeout for a silent stream. With a shorter limit, the owner
	// would close streams that this side still considers alive.
	limit := max(maxStale, UnackedDeadAfter+roundTrip)
	dst = binary.BigEndian.AppendUint32(appendHeader(dst, typeTransit, transitSize), t.clock(now))
	return binary.BigEndian.AppendUint32(dst, uint32(min(limit.Milliseconds(), 1<<32-1)))
}

// handleTransit sets the deadline for the DATA that follows a TRANSIT. It ignores extra payload bytes, so
// that later versions can append fields.
func (t *transit) handleTransit(now time.Duration, payload []byte, roundTrip time.Duration) {
	if len(payload) < transitSize {
		return
	}

	// The conversion to int32 keeps the difference correct when a clock wraps around.
	delay := time.Duration(int32(t.clock(now)-binary.BigEndian.Uint32(payload))) * time.Millisecond
	limit := time.Duration(binary.BigEndian.Uint32(payload[4:])) * time.Millisecond

	// The first TRANSIT may itself be late, and there is no earlier one to compare it with. So start from
	// the longest normal delay. The peer's clock started when ACCEPT arrived, so that delay includes the
	// ACCEPT's travel time.
	if t.deadline == 0 {
		t.minDelay = acceptRoundTrips * roundTrip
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
// data has aged in the meantime. The consumer deliberately leaves its clock behind. Its next TRANSIT then
// appears late, the owner closes the stream, and the resume drops the stale bytes.
func (t *transit) addSleep(slept time.Duration) {
	if t.isSender {
		return
	}
	t.streamStart -= slept
	if t.deadline != 0 {
		t.deadline = max(1, t.deadline-slept)
	}
}

// isLate reports whether DATA that arrives now must be rejected.
func (t *transit) isLate(now time.Duration) bool { return t.deadline != 0 && now > t.deadline }
