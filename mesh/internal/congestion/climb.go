package congestion

import "time"

// A rate hides the line from the gauge: packets wait for the rate, however fast the line has become. So while the
// line delivers all that the rate lets pass, the rate climbs in steps, until it ends or the line loses packets.
const (
	// A look lasts for minLook and lookTrips round trips of the free line, and until lookPackets long ones can pass.
	minLook, lookTrips, lookPackets = 500 * time.Millisecond, 2, 4
	// longPacket is the size of a typical packet that waits for the rate, with all headers.
	longPacket = 1000
	// The rate is multiplied by rateStep if usedShare of it has passed, and at most lightLoss of that is lost.
	rateStep, usedShare, lightLoss = 2, 0.8, 0.15
	// A step is taken back at twice that loss. The climb then rests for minRest; that doubles each time, up to maxRest.
	minRest, maxRest = 4 * time.Second, 16 * time.Second
	// A rate delays bursts even if they use less than usedShare of it. So it also takes a step every burstStepEvery,
	// while at most lightLoss is lost.
	burstStepEvery = 15 * time.Second
)

// climb finds out that a line carries more than its rate.
type climb struct {
	since  time.Duration // when the look began
	from   tally         // at since
	before float64       // the rate before the last step; 0: there was none

	steadySince time.Duration // time of the last step, or of the last look with more than lightLoss

	rest, restUntil time.Duration
}

// look returns the rate from now on. base is the round trip of the free line.
func (c *climb) look(now, base time.Duration, rate float64, t tally) float64 {
	from, allowed := c.from, rate*(now-c.since).Seconds()
	if now-c.since < max(minLook, lookTrips*base) || allowed < lookPackets*longPacket {
		return rate
	}
	c.since, c.from = now, t
	passed, heard := float64(t.passed-from.passed), float64(t.heard-from.heard)
	loss := float64(t.lost-from.lost) / max(passed/longPacket, lookPackets)
	// QUIC knows of a loss only through a later acknowledgement. A short burst may get only one.
	isAnswered := heard >= min(passed/longPacket/2, lookPackets)
	if loss > lightLoss {
		c.steadySince = now
	}
	isStepDue := isAnswered && passed >= usedShare*allowed || passed >= longPacket && now-c.steadySince >= burstStepEvery
	switch {
	case heard == 0:
	case loss >= 2*lightLoss && c.before > 0:
		rate, c.before = min(rate, c.before), 0
		c.rest = min(max(2*c.rest, minRest), maxRest)
		c.restUntil = now + c.rest
	case loss <= lightLoss && isStepDue && now >= c.restUntil:
		rate, c.before, c.steadySince = rate*rateStep, rate, now
	}
	return rate
}
