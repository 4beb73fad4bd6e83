package congestion

import (
	"math"
	"time"
)

// A policer throttles a line without any queue: it drops all that is above its rate. The round trip stays
// short, so that looks like random loss. But repeats only use up the rate, and soon most packets are lost.
// A radio link that fades loses as much, but mostly for a moment. With a policer the loss lasts for
// lossesForFull counts, or it ends with the gap's rise and comes back when the gap shrinks.
const (
	// A policer is suspected if policedCounts counts of heavy loss in a row have lost clearly more than firstLoss.
	policedIntervals, firstLoss = 3, 0.4
	// The suspicion lasts for policedFor. Any row that loses clearly more than laterLoss renews it.
	policedFor, laterLoss = time.Minute, 0.2
	// policedGap is the least gap after heavy loss on a policed line. It leaves room for what has to be sent again.
	policedGap = 250 * time.Millisecond

	// A policer drops nothing below its rate, while random loss goes on. So a suspicion that has set a rate is
	// refuted if calmCounts counts below calmRate, bytes/s, have all lost packets, and together clearly more than calmLoss.
	// A very slow policer, or one on a lossy line, looks the same. So a suspicion that is back within policedFor stands.
	calmIntervals, calmRate, calmLoss = 3, 24000 / 8, 0.08
)

// lossRun is a series of counts. A count is one interval of Gauge.countLosses.
type lossRun struct {
	intervals  int
	sent, lost float64 // packets
}

func (r *lossRun) add(sent, lost float64) {
	r.intervals++
	r.sent += sent
	r.lost += min(lost, sent)
}

// exceeds reports whether the row has lost three standard deviations more than a random loss would.
func (r *lossRun) exceeds(loss float64) bool {
	return r.lost > loss*r.sent+3*math.Sqrt(r.sent*loss*(1-loss))
}

// policer finds out whether a line is policed.
type policer struct {
	heavy    lossRun       // with heavy loss and without a queue
	calm     lossRun       // with any loss below calmRate
	until    time.Duration // when the suspicion ends; 0: there is none
	hasEased bool          // the loss was light at some time during the suspicion
	ownsRate bool          // the line has a rate only because of the suspicion

	irrefutableUntil time.Duration // no suspicion is refuted before
}

// noteHeavyLoss takes a count of heavy loss without a queue, and reports whether a policer is its cause.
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

// refute takes any count. If the loss seems random, it ends the suspicion and reports that. offered is in bytes/s.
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

// noteLightLoss takes a count of light loss.
func (p *policer) noteLightLoss() {
	p.endRun()
	p.hasEased = p.until > 0
}

func (p *policer) endRun() { p.heavy = lossRun{} }

// expire ends a suspicion that was not renewed, and reports whether the line's rate ends with it.
func (p *policer) expire(now time.Duration) (endsRate bool) {
	if p.until > 0 && now >= p.until {
		endsRate = p.ownsRate
		*p = policer{}
	}
	return endsRate
}
