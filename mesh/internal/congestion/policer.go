package congestion

import (
	"math"
	"time"
)

// A policer throttles a link without a queue: it drops all traffic above its rate. The round trip stays
// short, so this looks like random loss. But repeating packets only uses up the rate, and soon most
// packets are lost.
//
// A fading radio link can lose as much, but usually only for a moment. With a policer, the loss either
// lasts for lossesForFull intervals, or it stops when the gap grows and returns when the gap shrinks.
const (
	// The gauge suspects a policer if policedIntervals consecutive intervals with heavy loss have
	// together lost significantly more than firstLoss.
	policedIntervals, firstLoss = 3, 0.4
	// The suspicion lasts for policedFor. Any run of intervals that loses significantly more than
	// laterLoss renews it.
	policedFor, laterLoss = time.Minute, 0.2
	// policedGap is the minimum gap after heavy loss on a policed link. It leaves room for
	// retransmissions.
	policedGap = 250 * time.Millisecond

	// A policer drops nothing below its rate, whereas random loss continues. So a suspicion that has
	// set a rate is refuted if calmIntervals intervals below calmRate (in bytes per second) have each
	// lost packets, and together have lost significantly more than calmLoss.
	//
	// A very slow policer, or a policer on a lossy link, looks the same. So a suspicion that returns
	// within policedFor cannot be refuted again.
	calmIntervals, calmRate, calmLoss = 3, 24000 / 8, 0.08
)

// lossRun sums up consecutive intervals of Gauge.countLosses.
type lossRun struct {
	intervals  int
	sent, lost float64 // packet counts
}

func (r *lossRun) add(sent, lost float64) {
	r.intervals++
	r.sent += sent
	r.lost += min(lost, sent)
}

// exceeds reports whether the run has lost significantly more than the fraction loss, which means more
// by three standard deviations of random loss.
func (r *lossRun) exceeds(loss float64) bool {
	return r.lost > loss*r.sent+3*math.Sqrt(r.sent*loss*(1-loss))
}

// policer detects whether a link is throttled by a policer.
type policer struct {
	heavy    lossRun       // intervals with heavy loss and no queueing delay
	calm     lossRun       // intervals with any loss while sending below calmRate
	until    time.Duration // when the suspicion ends; 0 if no policer is suspected
	hasEased bool          // the loss was light at some time during the suspicion
	ownsRate bool          // the link's rate was set only because of the suspicion

	irrefutableUntil time.Duration // refute does nothing before this time
}

// noteHeavyLoss records an interval with heavy loss and no queueing delay. It reports whether a policer
// is the cause.
func (p *policer) noteHeavyLoss(now time.Duration, sent, lost float64) bool {
	p.heavy.add(sent, lost)
	startsSuspicion := p.heavy.intervals >= policedIntervals && p.heavy.exceeds(firstLoss)
	renewsSuspicion := p.until > 0 && p.heavy.exceeds(laterLoss)
	if startsSuspicion || renewsSuspicion {
		p.until = now + policedFor
		if now < p.irrefutableUntil {
			p.irrefutableUntil = p.until
		}
	}
	return p.until > 0 && (p.hasEased || p.heavy.intervals >= lossesForFull)
}

// refute is called for every interval. If the loss appears to be random, it ends the suspicion and
// returns true. offered is the send rate, in bytes per second.
func (p *policer) refute(now time.Duration, offered, sent, lost float64) bool {
	if !p.ownsRate || offered >= calmRate || now < p.irrefutableUntil {
		return false
	}
	p.calm.add(sent, lost)
	if lost == 0 {
		p.calm = lossRun{}
	}
	if p.calm.intervals < calmIntervals || !p.calm.exceeds(calmLoss) {
		return false
	}
	*p = policer{irrefutableUntil: now + policedFor}
	return true
}

// noteLightLoss records an interval with less than heavyLoss.
func (p *policer) noteLightLoss() {
	p.endRun()
	p.hasEased = p.until > 0
}

func (p *policer) endRun() { p.heavy = lossRun{} }

// expire ends a suspicion that was not renewed in time. It reports whether the link's rate must be
// removed with it.
func (p *policer) expire(now time.Duration) (endsRate bool) {
	if p.until > 0 && now >= p.until {
		endsRate = p.ownsRate
		*p = policer{}
	}
	return endsRate
}
