package congestion

import "time"

// A policer throttles a line without any queue: it drops all that is above its rate. The round trip stays
// short, so that looks like random loss. But repeats only use up the rate, and soon most packets are lost.
// A radio link that fades loses as much, but only for a moment. With a policer the loss lasts, or it ends
// with the gap's rise and comes back when the gap shrinks.
const (
	// A policer is suspected if policedCounts counts of heavy loss in a row have lost more than policedLoss together.
	policedCounts, policedLoss = 3, 0.5
	// That holds for policedFor after the last count with so much loss.
	policedFor = time.Minute
	// policedGap is the least gap after heavy loss on a policed line. It leaves room for what has to be sent again.
	policedGap = 250 * time.Millisecond
)

// policer finds out whether a line is policed.
type policer struct {
	counts     int           // of heavy loss without a queue, in a row
	sent, lost float64       // packets in them
	until      time.Duration // when the suspicion ends
	isBack     bool          // this row began during the suspicion
}

// note takes a count of heavy loss without a queue, and reports whether a policer is its cause.
func (p *policer) note(now time.Duration, sent, lost float64) bool {
	if p.counts == 0 {
		p.isBack = now < p.until
	}
	p.counts, p.sent, p.lost = p.counts+1, p.sent+sent, p.lost+min(lost, sent)
	if p.counts >= policedCounts && p.lost > policedLoss*p.sent || now < p.until && lost > policedLoss*sent {
		p.until = now + policedFor
	}
	return now < p.until && (p.isBack || p.counts >= lossesForFull)
}

// endRow is called for any other count.
func (p *policer) endRow() { *p = policer{until: p.until} }
