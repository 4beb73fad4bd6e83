package congestion

import "time"

// A thin line with a short queue holds less than one full packet. It drops each packet that directly follows
// one, and so the second half of each packet that is cut. QUIC sends bursts however small its window is. So
// on such a line the tunnel spreads long packets, at the rate that is found here.
const (
	// A queue is short if it overflows while it adds between shortQueue and longQueue to the round trip.
	// Random loss adds nothing.
	shortQueue, longQueue = 80 * time.Millisecond, 700 * time.Millisecond

	// Rates are bytes/s with all headers. minRate is that of the thinnest line that we are made for. Above
	// maxRate, the shortest queue holds several full packets.
	minRate, maxRate = 16000 / 8, 512000 / 8
	// headers is the least that IP, UDP and the tunnel add to a QUIC packet, bytes.
	headers = 124

	// The rate falls by rateDown when the queue overflows. It rises by rateUp when packets wait for
	// backlog, which is too long for the line's own queue. A change shows after settleTrips round trips.
	rateDown, rateUp = 0.8, 1.15
	backlogDelay     = time.Second
	settleTrips      = 2

	// A line that has carried more than maxRate gets no rate for fastFor. On such a line a short outage
	// looks like an overflow: many packets are lost, and the few others are late.
	fastFor = 3 * time.Second
)

// linkRate is the rate of a line with a short queue or a policer.
type linkRate struct {
	bytes     float64       // per second; 0: the line has none
	settledAt time.Duration // when the last change shows
	neededAt  time.Duration // when there last was a gap
	climb     climb
}

// noteOverflow is called when the queue has overflowed, or the policer has dropped much. carried is what got through meanwhile, bytes/s.
func (r *linkRate) noteOverflow(now, roundTrip time.Duration, carried float64) {
	switch {
	case r.bytes == 0:
		r.set(now, roundTrip, carried)
	case now >= r.settledAt:
		r.set(now, roundTrip, r.bytes*rateDown)
	}
}

// noteQueueDelay takes the queue of a round.
func (r *linkRate) noteQueueDelay(now, roundTrip, queue time.Duration) {
	if r.bytes > 0 && queue >= backlogDelay && now >= r.settledAt {
		r.set(now, roundTrip, r.bytes*rateUp)
	}
}

// update is called with each sample. base is the round trip of the free line.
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

// expire forgets the rate when the line has been free for forgetAfter.
func (r *linkRate) expire(now, gap time.Duration) {
	if gap > 0 {
		r.neededAt = now
	} else if now-r.neededAt >= forgetAfter {
		*r = linkRate{}
	}
}
