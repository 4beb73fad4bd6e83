package congestion

import "time"

// A rate hides the line from the gauge: packets wait for the rate, however fast the line has become. So while the
// line delivers all that the rate lets pass, the rate climbs in steps, until it ends or the line loses packets.
const (
	// A look lasts for minLook and lookTrips round trips of the free line, and until lookPackets long ones can pass.
	minInterval, intervalTrips, intervalPackets = 500 * time.Millisecond, 2, 4
	// longPacket is the size of a typical packet that waits for the rate, with all headers.
	longPacket = 1000
	// The rate is multiplied by rateStep if usedShare of it has passed, and at most lightLoss of that is lost.
	rateStep, usedShare, lightLoss = 2, 0.8, 0.15
	// A step is taken back at twice that loss. The climb then rests for minRest; that doubles each time, up to maxRest.
	minBackoff, maxBackoff = 4 * time.Second, 16 * time.Second
	// A rate delays bursts even if they use less than usedShare of it. So it also takes a step every burstStepEvery,
	// while at most lightLoss is lost.
	burstStepEvery = 15 * time.Second
)

// climb finds out that a line carries more than its rate.
type climb struct {
	since        time.Duration // when the look began
	from         tally         // at since
	previousRate float64       // the rate before the last step; 0: there was none

	steadySince time.Duration // time of the last step, or of the last look with more than lightLoss

	backoff, backoffUntil time.Duration
}

// update returns the rate from now on. base is the round trip of the free line.
func (c *climb) update(now, base time.Duration, rate float64, t tally) float64 {
	from, allowed := c.from, rate*(now-c.since).Seconds()
	if now-c.since < max(minInterval, intervalTrips*base) || allowed < intervalPackets*longPacket {
		return rate
	}
	c.since = now
	c.from = t
	passed, measurements := float64(t.passed-from.passed), float64(t.measurements-from.measurements)
	loss := float64(t.lost-from.lost) / max(passed/longPacket, intervalPackets)
	// QUIC knows of a loss only through a later acknowledgement. A short burst may get only one.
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
