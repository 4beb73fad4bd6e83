package congestion

import "time"

// The queue of some slow links holds less than one full-sized packet. Such a link drops every packet
// that directly follows another, including the second half of every split datagram. QUIC sends bursts
// however small its congestion window is. So on such a link, the tunnel paces long packets at the rate
// that this file calculates.
const (
	// A queue counts as short if it overflows while it adds between shortQueue and longQueue to the
	// round trip. Random loss adds no delay.
	shortQueue, longQueue = 80 * time.Millisecond, 700 * time.Millisecond

	// All rates are in bytes per second, including headers. minRate is the speed of the slowest link
	// that we support. Above maxRate, even the shortest queue holds several full-sized packets.
	minRate, maxRate = 16000 / 8, 512000 / 8
	// headers is the minimum overhead that IP, UDP and the tunnel add to a QUIC packet, in bytes. It is that of
	// a full-sized packet with the tunnel's compact header, on a direct path over IPv4.
	headers = 92

	// The rate is multiplied by rateDown when the link's queue overflows. It is multiplied by rateUp
	// when the queueing delay reaches backlogDelay. The link's own queue is too short for such a delay,
	// so pacing must be the cause. A change takes settleTrips round trips to show its effect.
	rateDown, rateUp = 0.8, 1.15
	backlogDelay     = time.Second
	settleTrips      = 2

	// After a link has carried more than maxRate, its losses do not count as an overflow for fastFor.
	// On such a link, a short outage looks like an overflow: many packets are lost, and the remaining
	// ones are late.
	fastFor = 3 * time.Second
)

// linkRate is the pacing rate for a link with a short queue or a policer.
type linkRate struct {
	bytes     float64       // the rate in bytes per second; 0 if the link is not paced
	settledAt time.Duration // when the effect of the last change becomes visible
	neededAt  time.Duration // when there last was a gap, or the rate last changed
	climb     climb
}

// noteOverflow sets or lowers the rate after the queue has overflowed, or a policer has dropped many
// packets. carried is the rate that the link delivered during that time, in bytes per second.
func (r *linkRate) noteOverflow(now, roundTrip time.Duration, carried float64) {
	switch {
	case r.bytes == 0:
		r.set(now, roundTrip, carried)
	case now >= r.settledAt:
		r.set(now, roundTrip, r.bytes*rateDown)
	}
}

// noteQueueDelay is called with the queueing delay of each round. It raises the rate if pacing delays
// packets too much.
func (r *linkRate) noteQueueDelay(now, roundTrip, queue time.Duration) {
	if r.bytes > 0 && queue >= backlogDelay && now >= r.settledAt {
		r.set(now, roundTrip, r.bytes*rateUp)
	}
}

// update lets the rate climb. It is called for each sample. base is the round-trip time of the
// uncongested link.
func (r *linkRate) update(now, roundTrip, base time.Duration, t tally) {
	if r.bytes == 0 {
		r.climb = climb{since: now, from: t, steadySince: now}
	} else if bytes := r.climb.update(now, base, r.bytes, t); bytes != r.bytes {
		r.set(now, roundTrip, bytes)
	}
}

func (r *linkRate) set(now, roundTrip time.Duration, bytes float64) {
	if bytes > maxRate {
		*r = linkRate{}
		return
	}
	r.bytes = max(bytes, minRate)
	r.settledAt = now + settleTrips*roundTrip
	r.neededAt = now
}

// expire removes the rate once the link has been uncongested for forgetAfter.
func (r *linkRate) expire(now, gap time.Duration) {
	if gap > 0 {
		r.neededAt = now
	} else if now-r.neededAt >= forgetAfter {
		*r = linkRate{}
	}
}
