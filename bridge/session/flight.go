package session

import "time"

// On a full line a sender limits its unacknowledged bytes. More would only overflow the line's queue, and
// each lost packet holds up the stream for seconds there. The limit is what is written or carried in
// flightTime and two round trips of the free line, so a lost packet does not stop the sender.
const (
	flightTime = 1500 * time.Millisecond
	minFlight  = 2 * fullPacket
)

// flight has what the limit follows.
type flight struct {
	rate          float64       // bytes/s between the last two looks at the backlog
	baseRoundTrip time.Duration // round trip of the free line
	toleratesLoss bool          // see SetPatient
	extendedUntil time.Duration // see Extend
}

// update takes the bytes that were written and acknowledged in a time, and the latest round trip.
func (f *flight) update(written, carried uint64, lasted, roundTrip time.Duration, isCongested bool) {
	if written < carried/8 { // the rest of a long write; else ACKs are a bad measure, since they jump after a loss
		written = carried
	}
	f.rate = float64(written) / lasted.Seconds()
	if !isCongested {
		f.baseRoundTrip += f.baseRoundTrip / 4 // slowly: the queue grows before there is a gap
	}
	f.noteRoundTrip(roundTrip)
}

// noteRoundTrip takes a round trip; 0: none is known.
func (f *flight) noteRoundTrip(roundTrip time.Duration) {
	if roundTrip > 0 && (f.baseRoundTrip == 0 || roundTrip < f.baseRoundTrip) {
		f.baseRoundTrip = roundTrip
	}
}

// sendLimit is the offset up to which frames leave now. Bytes before a control or an ACK are not held up.
func (e *End) sendLimit() uint64 {
	s := &e.out
	if !e.IsLineFull() || s.next < e.ackBarrier || s.hasUnsentControl() {
		return s.sendLimit()
	}
	sinceSample := max(sampleInterval, e.batch.lastWrite-e.meter.sampledAt)
	rate := max(e.flight.rate, float64(s.end-e.meter.end)/sinceSample.Seconds())
	maxInFlight := max(minFlight, rate*(flightTime+2*e.flight.baseRoundTrip).Seconds())
	if float64(s.next-s.base) >= maxInFlight {
		return s.next
	}
	return s.sendLimit()
}

// SetPatient makes the End wait longer for an ACK on a full line, because a resume would send the same bytes
// again. It is only for an owner whose consumer has no age limit: a stream that is kept can still deliver
// an old command.
func (e *End) SetPatient() { e.flight.toleratesLoss = true }

// lossAllowance is how much longer an ACK may take, because a packet is lost twice on a full line.
func (e *End) lossAllowance() time.Duration {
	if !e.flight.toleratesLoss || !e.IsLineFull() || e.out.maxStale > 0 {
		return 0
	}
	return min(UnackedDeadAfter+2*e.trips.allowed, MaxRoundTrip)
}

// Each Extend keeps a stream for extendBy, until it has stalled for maxExtended.
const extendBy, maxExtended = 100 * time.Millisecond, 30 * time.Second

// Extend keeps a silent stream for a moment longer. Call it while the transport still hears the peer across a full
// line: a new stream would wait behind the old one's packets. Extend does nothing if bytes have an age limit, or
// after Verify.
func (e *End) Extend(now time.Duration) {
	if e.out.maxStale == 0 && !e.verifying && e.Stalled(now) < maxExtended {
		e.flight.extendedUntil = now + extendBy
	}
}
