package congestion

import "time"

// While a rate is set, the gauge cannot see that the link has become faster, because packets are paced
// at that rate anyway. So as long as the link delivers everything that is sent, the rate is raised in
// steps. This continues until the rate is removed or the link loses packets.
const (
	// A measurement interval lasts for at least minInterval and intervalTrips base round trips. It must
	// also be long enough for the rate to allow intervalPackets long packets.
	minInterval, intervalTrips, intervalPackets = 500 * time.Millisecond, 2, 4
	// longPacket is the size of a typical paced packet in bytes, including all headers.
	longPacket = 1000
	// The rate is multiplied by rateStep if at least usedShare of it was used, and the loss was at most
	// lightLoss.
	rateStep, usedShare, lightLoss = 2, 0.8, 0.15
	// A step is undone if the loss reaches twice lightLoss. The climb then pauses for minBackoff. The
	// pause doubles each time, up to maxBackoff.
	minBackoff, maxBackoff = 4 * time.Second, 16 * time.Second
	// Pacing delays bursts even if they use less than usedShare of the rate. So the rate is also raised
	// every burstStepEvery, as long as the loss is at most lightLoss.
	burstStepEvery = 15 * time.Second
)

// climb raises the rate step by step, to find out whether the link can carry more.
type climb struct {
	since        time.Duration // start of the current measurement interval
	from         tally         // the counters at the start of the interval
	previousRate float64       // the rate before the last step; 0 if there is no step to undo

	steadySince time.Duration // time of the last step, or of the last interval with more than lightLoss

	backoff, backoffUntil time.Duration
}

// update returns the new rate. base is the round-trip time of the uncongested link.
func (c *climb) update(now, base time.Duration, rate float64, t tally) float64 {
	from, allowed := c.from, rate*(now-c.since).Seconds()
	if now-c.since < max(minInterval, intervalTrips*base) || allowed < intervalPackets*longPacket {
		return rate
	}

	c.since = now
	c.from = t
	passed, measurements := float64(t.passed-from.passed), float64(t.measurements-from.measurements)
	loss := float64(t.lost-from.lost) / max(passed/longPacket, intervalPackets)
	// QUIC detects a loss only from a later acknowledgement, so a low loss means little without enough
	// of them. A short burst may get only one.
	isAcknowledged := measurements >= min(passed/longPacket/2, intervalPackets)
	if loss > lightLoss {
		c.steadySince = now
	}

	isRateUsed := isAcknowledged && passed >= usedShare*allowed
	isBurstStepDue := passed >= longPacket && now-c.steadySince >= burstStepEvery
	isStepDue := isRateUsed || isBurstStepDue
	switch {
	case measurements == 0:
	case loss >= 2*lightLoss && c.previousRate > 0:
		rate = min(rate, c.previousRate)
		c.previousRate = 0
		c.backoff = min(max(2*c.backoff, minBackoff), maxBackoff)
		c.backoffUntil = now + c.backoff
	case loss <= lightLoss && isStepDue && now >= c.backoffUntil:
		c.previousRate = rate
		c.steadySince = now
		rate *= rateStep
	}
	return rate
}
