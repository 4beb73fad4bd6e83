package session

import "time"

// On a congested link, a sender limits its bytes in flight. More bytes would only overflow the link's
// queue, and on such a link each lost packet stalls the stream for seconds. The limit is the recent data
// rate multiplied by flightTime plus two uncongested round trips. That is enough to keep sending after a
// packet loss. The limit is never below minFlight bytes.
const (
	flightTime = 1500 * time.Millisecond
	minFlight  = 2 * fullPacket
)

// flight holds the measurements and settings for sending on a congested link.
type flight struct {
	rate          float64       // data rate in bytes/s during the last sample; see shortfallMeter.sampleBacklog
	carried       float64       // the rate at which the peer acknowledged bytes during that sample
	baseRoundTrip time.Duration // estimated round trip of the link without congestion
	toleratesLoss bool          // wait longer for an ACK; see SetPatient
	extendedUntil time.Duration // a silent stream is kept until this time; see Extend
}

// update records one sample. written and carried are the bytes that were written and acknowledged during
// the period lasted. roundTrip is the latest round trip.
func (f *flight) update(written, carried uint64, lasted, roundTrip time.Duration, isCongested bool) {
	f.carried = float64(carried) / lasted.Seconds()

	// The write rate is normally the better measure, because ACKs jump after a packet loss. The
	// exception is the tail of a long write, when the link carries much but little is written.
	if written < carried/8 {
		written = carried
	}
	f.rate = float64(written) / lasted.Seconds()
	if !isCongested {
		// Let the estimate rise only slowly, because the link's queue grows before congestion is
		// reported.
		f.baseRoundTrip += f.baseRoundTrip / 4
	}
	f.noteRoundTrip(roundTrip)
}

// noteRoundTrip lowers baseRoundTrip if roundTrip is shorter. It ignores 0, which means unknown.
func (f *flight) noteRoundTrip(roundTrip time.Duration) {
	if roundTrip > 0 && (f.baseRoundTrip == 0 || roundTrip < f.baseRoundTrip) {
		f.baseRoundTrip = roundTrip
	}
}

// sendLimit returns the offset up to which frames may be sent now. On a congested link it applies the
// limit on bytes in flight, unless a control or an ordered ACK is waiting behind the bytes.
func (e *End) sendLimit() uint64 {
	s := &e.out
	if e.dater.isWaiting() {
		return s.next
	}

	limit := s.sendLimit()
	if e.stop.isHolding {
		limit = min(limit, e.stop.holdFrom)
	}
	if !e.IsLineFull() || s.next < e.ackBarrier || s.hasUnsentControl() {
		return limit
	}
	if float64(s.next-s.base) >= max(minFlight, e.flight.maxInFlight(e.flightRate())) {
		return s.next
	}
	return limit
}

// maxInFlight returns how many bytes may be in flight on a congested link, at a data rate in bytes/s.
func (f *flight) maxInFlight(rate float64) float64 {
	return rate * (flightTime + 2*f.baseRoundTrip).Seconds()
}

// flightRate returns the data rate for maxInFlight, in bytes/s.
func (e *End) flightRate() float64 {
	// More commands than the link carries would expire in its queue. Here they can still be dropped before they take
	// up the link.
	if d := &e.dater; d.limit > 0 && !d.isExcusing {
		return e.flight.carried
	}

	sinceSample := max(sampleInterval, e.batcher.lastWrite-e.shortfallMeter.sampledAt)
	return max(e.flight.rate, float64(e.out.end-e.shortfallMeter.end)/sinceSample.Seconds())
}

// SetPatient makes the End wait longer for an ACK on a congested link, where a resume would only send
// the same bytes again. Use it only for an owner that checks dates, or whose consumer has no age limit.
// Otherwise a stream that stays open could deliver an old command.
func (f *flight) SetPatient() { f.toleratesLoss = true }

// lossAllowance returns the extra time to wait for an ACK on a congested link. It allows for a packet
// that is lost twice.
func (f *flight) lossAllowance(s *sender, roundTrip time.Duration) time.Duration {
	if !f.toleratesLoss || !s.isCongested || s.maxStale > 0 {
		return 0
	}
	return min(UnackedDeadAfter+2*roundTrip, MaxRoundTrip)
}

// Each call of Extend keeps the stream for another extendBy, until the stream has been stalled for
// maxExtended.
const extendBy, maxExtended = 100 * time.Millisecond, 30 * time.Second

// Extend keeps a silent stream open for a moment longer. Call it while the link is congested and the
// transport still receives packets from the peer. A new stream would not help then, because it would
// queue behind the old stream's packets. Extend does nothing if the End has a max_stale, or while a
// Verify is pending.
func (e *End) Extend(now time.Duration) {
	if e.out.maxStale == 0 && !e.liveness.verifying && e.Stalled(now) < maxExtended {
		e.flight.extendedUntil = now + extendBy
	}
}
