package reconnect

import (
	"math"
	"time"

	"github.com/serialspan/serialspan/mesh/internal/quota"
)

// Rates are in bytes per second.
const (
	// minRate is the rate at the start, and the lowest on a link that is not congested. It is three quarters of
	// 500 kbit/s.
	minRate = 48e3
	maxRate = 16e6
	// congestedRate applies while the link is congested. It is not 0, because other traffic may be the cause.
	congestedRate = 16e3
	// maxRateAfterCongestion shortens the way down from a rate that the link has never had to carry.
	maxRateAfterCongestion = 1e6

	// While work is waiting, the rate doubles maxDoublings times a second. After congestion, that growth starts
	// from 0 and takes cautiousFor to return.
	maxDoublings = 5
	cautiousFor  = 4 * time.Second
	// During congestion, the rate halves this many times a second.
	halvings = 3
	// After congestion, the rate of catch-ups starts at minCatchUpRate, which leaves room for sessions. It doubles
	// in each catchUpDoubling.
	minCatchUpRate  = minRate / 2
	catchUpDoubling = 4 * time.Second
	// calmAfter is the time without congestion after which the rate is maxRate. Pacing then delays nothing.
	calmAfter = time.Minute

	// burstTime is how far spending may run ahead of the rate.
	burstTime = 50 * time.Millisecond
	// Searches may use searchShare of the rate in addition, in bursts of searchBurst seconds.
	searchShare, searchBurst = 0.25, 0.5
)

// budget limits the bytes that the hub's actions cause. Spending creates a debt, which the rate pays off. Urgent
// work has its own debt, which is paid first, so it never waits for background work.
type budget struct {
	rate    float64
	updated time.Duration

	urgentDebt, backgroundDebt float64
	searches                   quota.Quota
	// load is the recent spending that a link of minRate would not have carried yet.
	load float64

	isCongested   bool
	lastCongested time.Duration // 0 if the link has never been congested
}

// update pays off debts for the time since the last call, and adapts the rate to the state of the link.
func (b *budget) update(now time.Duration, link linkState) {
	elapsed := now - b.updated
	b.updated = now
	b.isCongested = link == congested
	step := min(elapsed, burstTime).Seconds() // the state of the link says nothing about an idle period

	switch {
	case b.isCongested:
		b.lastCongested = now
		b.rate = min(b.rate, maxRateAfterCongestion) / math.Exp2(halvings*step)
		// The link has dropped whatever exceeded its queue, so a larger debt would only leave it idle.
		b.urgentDebt = min(b.urgentDebt, minRate)
		b.backgroundDebt = min(b.backgroundDebt, minRate)
	case now-b.lastCongested >= calmAfter:
		b.rate = maxRate
	case link == uncongested && !b.allowsBackground():
		b.rate *= math.Exp2(b.doublings(now) * step)
	}
	b.rate = min(max(b.rate, minRate), maxRate)

	paid := b.currentRate() * elapsed.Seconds()
	left := max(0, paid-b.urgentDebt)
	b.urgentDebt = max(0, b.urgentDebt-paid)
	b.backgroundDebt = max(0, b.backgroundDebt-left)
	b.load = max(0, min(b.load, 3*minRate)-minRate*elapsed.Seconds())
}

// doublings returns how many times a second the rate may double.
func (b *budget) doublings(now time.Duration) float64 {
	if b.lastCongested == 0 {
		return maxDoublings
	}
	return maxDoublings * min(1, (now-b.lastCongested).Seconds()/cautiousFor.Seconds())
}

func (b *budget) currentRate() float64 {
	if b.isCongested {
		return congestedRate
	}
	return b.rate
}

// wasCongested reports whether the link was congested within the last calmAfter.
func (b *budget) wasCongested() bool {
	return b.lastCongested > 0 && b.updated-b.lastCongested < calmAfter
}

// catchUpGap returns the pause after a catch-up of size bytes. A catch-up is a burst that reaches the link only
// several round trips later, so the ordinary rate would release dozens of them before it noticed.
func (b *budget) catchUpGap(size int) time.Duration {
	if !b.wasCongested() {
		return 0
	}
	rate := minCatchUpRate * math.Exp2((b.updated-b.lastCongested).Seconds()/catchUpDoubling.Seconds())
	return time.Duration(float64(size) / rate * float64(time.Second))
}

// isLoaded reports whether so much is being spent that the link should be measured.
func (b *budget) isLoaded() bool { return b.load > minRate || !b.allowsBackground() }

func (b *budget) burst() float64 { return b.currentRate() * burstTime.Seconds() }

func (b *budget) allowsUrgent() bool { return b.urgentDebt < b.burst() }

func (b *budget) allowsBackground() bool { return b.urgentDebt+b.backgroundDebt < b.burst() }

func (b *budget) spendUrgent(size int) {
	b.urgentDebt += float64(size)
	b.load += float64(size)
}

func (b *budget) spendBackground(size int) {
	b.backgroundDebt += float64(size)
	b.load += float64(size)
}

// trySearch spends size bytes on a search, and reports whether the searches' share allowed that.
func (b *budget) trySearch(size int) bool {
	rate := searchShare * b.currentRate()
	return b.searches.Take(b.updated, float64(size), rate, rate*searchBurst)
}
