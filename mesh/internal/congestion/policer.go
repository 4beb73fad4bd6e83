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
	policedCounts, firstLoss = 3, 0.4
	// The suspicion lasts for policedFor. Any row that loses clearly more than laterLoss renews it.
	policedFor, laterLoss = time.Minute, 0.2
	// policedGap is the least gap after heavy loss on a policed line. It leaves room for what has to be sent again.
	policedGap = 250 * time.Millisecond
)

// policer finds out whether a line is policed. A count is one interval of Gauge.countLosses, and a row is
// a series of counts with heavy loss.
type policer struct {
	counts     int           // of heavy loss without a queue, in a row
	sent, lost float64       // packets in them
	until      time.Duration // when the suspicion ends; 0: there is none
	hasEased   bool          // the loss was light at some time during the suspicion
	ownsRate   bool          // the line has a rate only because of the suspicion
}

// note takes a count of heavy loss without a queue, and reports whether a policer is its cause.
func (p *policer) note(now time.Duration, sent, lost float64) bool {
	p.counts, p.sent, p.lost = p.counts+1, p.sent+sent, p.lost+min(lost, sent)
	if p.counts >= policedCounts && p.exceeds(firstLoss) || p.until > 0 && p.exceeds(laterLoss) {
		p.until = now + policedFor
	}
	return p.until > 0 && (p.hasEased || p.counts >= lossesForFull)
}

// exceeds reports whether the row has lost three standard deviations more than a random loss would.
func (p *policer) exceeds(loss float64) bool {
	return p.lost > loss*p.sent+3*math.Sqrt(p.sent*loss*(1-loss))
}

// ease takes a count of light loss.
func (p *policer) ease() {
	p.endRow()
	p.hasEased = p.until > 0
}

func (p *policer) endRow() { p.counts, p.sent, p.lost = 0, 0, 0 }

// age ends a suspicion that was not renewed, and reports whether the line's rate ends with it.
func (p *policer) age(now time.Duration) (endsRate bool) {
	if p.until > 0 && now >= p.until {
		endsRate, *p = p.ownsRate, policer{}
	}
	return endsRate
}
