package session

import (
	"encoding/binary"
	"errors"
	"time"
)

const (
	// stampSize is the size of the payload of a STAMP frame.
	stampSize = 4 + 4
	// Two clocks may drift apart by one part in maxDrift. So a STAMP also joins other frames, once in stampEvery.
	maxDrift      = 1000
	stampInterval = time.Minute
	// acceptRoundTrips is how long ACCEPT may have taken, if a packet was lost.
	acceptRoundTrips = 4
)

// ErrLate is returned by Input for bytes that the network has held up for too long. Another stream can
// resume the session, and their sender then drops them if they are stale.
var ErrLate = errors.New("the network delayed data for too long")

// transit finds bytes that were held up on their way; see the package comment.
type transit struct {
	streamStart time.Duration // of the stream: a STAMP counts from there

	isStamping  bool
	nextStampAt time.Duration // from then on any frame takes a STAMP along

	minDelay, minDelayAt time.Duration // the shortest delay of a STAMP, as it was when the last one came
	deadline             time.Duration // for the bytes after the last STAMP; 0: there was none
}

// SetStamping makes the peer refuse a stream that has held up bytes with an age limit. It is for a consumer.
func (e *End) SetStamping() { e.transit.isStamping = true }

// clock is the age of the stream in ms. It wraps after 49 days.
func (t *transit) clock(now time.Duration) uint32 {
	return uint32((now - t.streamStart).Milliseconds())
}

// appendStamp appends a STAMP if one is due. hasBytes: DATA may follow. hasFrames: others leave now.
func (e *End) appendStamp(now time.Duration, dst []byte, hasBytes, hasFrames bool) []byte {
	t := &e.transit
	isDue := hasBytes || (hasFrames && now >= t.nextStampAt)
	if !t.isStamping || e.out.maxStale == 0 || !isDue {
		return dst
	}
	t.nextStampAt = now + stampInterval
	// A shorter limit would end streams that this side still waits for.
	limit := max(e.out.maxStale, UnackedDeadAfter+e.trips.allowed)
	dst = binary.BigEndian.AppendUint32(appendHeader(dst, typeStamp, stampSize), t.clock(now))
	return binary.BigEndian.AppendUint32(dst, uint32(min(limit.Milliseconds(), 1<<32-1)))
}

// handleStamp takes the payload of a STAMP frame. Later versions may append fields.
func (e *End) handleStamp(now time.Duration, payload []byte) {
	if len(payload) < stampSize {
		return
	}
	t := &e.transit
	delay := time.Duration(int32(t.clock(now)-binary.BigEndian.Uint32(payload))) * time.Millisecond
	limit := time.Duration(binary.BigEndian.Uint32(payload[4:])) * time.Millisecond
	if t.deadline == 0 { // the peer's clock began when ACCEPT arrived
		t.minDelay = acceptRoundTrips * e.trips.allowed
		t.minDelayAt = now
	}
	drift := (now - t.minDelayAt) / maxDrift
	t.minDelay = min(delay, t.minDelay+drift)
	t.minDelayAt = now
	extraDelay := delay - t.minDelay
	t.deadline = max(1, now+limit-extraDelay)
}

// addSleep advances the clock of the side that checks STAMPs. The sender's clock stays behind, so that its
// peer refuses the stream, and the resume drops what is stale.
func (t *transit) addSleep(slept time.Duration) {
	if t.isStamping {
		return
	}
	t.streamStart -= slept
	if t.deadline != 0 {
		t.deadline = max(1, t.deadline-slept)
	}
}

func (t *transit) isLate(now time.Duration) bool { return t.deadline != 0 && now > t.deadline }
