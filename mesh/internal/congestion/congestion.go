// Package congestion detects whether the link to a member is congested. If it is, the package
// calculates the gap: the minimum interval between small packets.
//
// A relayed packet has about 210 bytes of headers, so a stream of small writes can congest a link that
// could easily carry the payload. QUIC does not prevent that, because it counts only its own bytes, and
// slows down only after a loss.
//
// There are two signs of congestion:
//
//   - The round-trip time stays above the base, which is the shortest recent round trip. The difference
//     is the queueing delay. The gap is set to that delay, so that the queue holds about one of our
//     packets.
//   - Many packets are lost for a while, as on a link with a short queue or none (see policer.go). The
//     gap then doubles.
//
// A route that has become longer looks like a queue at first. But a queue grows or drains once the gap
// begins, whereas a longer route does neither. So if the round-trip time stays level, the gap is
// removed immediately.
//
// Without these signs, the gap shrinks and eventually ends. The gap never limits throughput, because a
// full-sized packet does not have to wait. A queue that other programs fill therefore cannot starve a
// session.
//
// On a link with a very short queue or a policer, the gauge also sets a pacing rate. Two simpler rules
// do not work on links with jitter. If the gauge judged only by the latest round trip and the lost
// bytes, without a rate, such a link would look congested. If one second without a response set the
// lowest rate, streams would be slow after every outage.
//
// The package does no I/O and reads no clock. Callers pass monotonic times, measured from any fixed
// start.
package congestion

import (
	"cmp"
	"math"
	"time"
)

const (
	// MaxGap is the longest gap. It leaves time for two packets and a retransmission before a session's
	// silence timeout expires.
	MaxGap = 800 * time.Millisecond
	// A gap is removed when it falls below minGap. A USB adapter delivers its chunks at longer
	// intervals anyway.
	minGap = 15 * time.Millisecond

	// A gap begins at a queueing delay of fullQueue, which is more than the jitter of Wi-Fi and LTE.
	// From then on, it follows any queueing delay of at least emptyQueue.
	fullQueue, emptyQueue = 150 * time.Millisecond, 50 * time.Millisecond
	// The queueing delay is measured by the fastest packet in a round of samples. A round has at least
	// roundSamples samples and lasts at least roundTime, so that one late packet or a pause of the
	// process is not mistaken for a queue.
	roundSamples, roundTime = 3, 200 * time.Millisecond
	// A base round trip below lanRoundTrip indicates a LAN. There, a late response is more likely
	// caused by a busy host or by Wi-Fi power saving. So the round that begins a gap must have
	// lanSamples samples, and last for lanRoundTime.
	lanRoundTrip, lanSamples, lanRoundTime = 10 * time.Millisecond, 8, 2 * time.Second
	// A gap begins only if we have sent a packet at least every busyEvery, or have two packets in the
	// queue. Fewer packets cannot congest a link. The queue is then caused by other traffic, and a gap
	// would not shorten it.
	busyEvery = 250 * time.Millisecond
	// A gap is removed if no round trip has been measured for forgetAfter.
	forgetAfter = 30 * time.Second
	// quic-go does not report when it has taken a round-trip sample. So an unchanged value counts as a
	// new sample after sameAfter, if packets have arrived.
	sameAfter = 500 * time.Millisecond
	// The base round trip is remembered for between one and two times baseLifetime. After that, a route
	// that became longer during congestion is no longer mistaken for a queue.
	baseLifetime = 30 * time.Second
	// rateLimitedBaseLifetime replaces baseLifetime while a rate is set. On a link with a short queue,
	// forgetting the base shrinks the gap until the queue overflows.
	rateLimitedBaseLifetime = 5 * time.Minute
	// A trial lasts for at least trialRounds rounds and trialTrips round trips. A gap needs one round
	// trip to show its effect.
	trialRounds, trialTrips = 2, 3

	// The gap decays with a half-life of halfLifeTrips round trips, but at least minHalfLife.
	halfLifeTrips, minHalfLife = 6, 2 * time.Second

	// Loss is measured in intervals that each cover at least lossPackets packets, one round trip, and
	// lossTime. A loss of heavyLoss or more is a sign of congestion. Random loss on a working link is
	// lower.
	lossPackets, lossTime, heavyLoss = 12, 500 * time.Millisecond, 0.25
	// A gap of firstLossGap begins after lossesForGap consecutive intervals with heavy loss. A single
	// interval could be a short outage.
	lossesForGap, firstLossGap = 2, 50 * time.Millisecond
	// After lossesForFull consecutive intervals with heavy loss, the gauge reports Full. By then it is
	// clear that sending packets several times has not helped.
	lossesForFull = 6
)

// Sample is a snapshot of the statistics of a QUIC connection.
type Sample struct {
	Connection           uint64        // identifies the connection among those to the same member
	RoundTrip            time.Duration // latest round-trip time
	Shortest             time.Duration // shortest round-trip time of the connection
	Sent, Lost, Received uint64        // packet counts
	SentBytes            uint64

	// Passed counts the bytes that were sent at Gauge.Rate, and Dropped the packets that pacing has
	// dropped. Both cover all connections to the member.
	Passed, Dropped uint64
}

// HasQueue reports whether the latest round trip was delayed by a queue.
func (s Sample) HasQueue() bool { return s.RoundTrip-s.Shortest >= fullQueue }

// Finding is the conclusion that a Gauge draws from a sample.
type Finding int

// These are the possible findings. Nothing means that there is no new conclusion.
const (
	Nothing Finding = iota
	Full            // the link is congested
	Free            // the recent Full findings were wrong: the route has become longer, or the loss is random
)

// Gauge detects congestion on the link to one member. The zero value assumes an uncongested link. It is
// not safe for concurrent use.
type Gauge struct {
	gap     time.Duration
	base    base
	round   round
	trial   trial
	losses  lossInterval
	counter counter
	rate    linkRate
	policer policer

	last    Sample // the latest sample with a new round-trip measurement
	lastAt  time.Duration
	started bool
}

// base tracks the shortest round trip of the current period and of the previous one. A value of 0 means
// that there was no sample.
type base struct{ current, previous, since time.Duration }

func (b *base) add(now, roundTrip, lifetime time.Duration) {
	if b.current == 0 || now-b.since >= lifetime {
		*b = base{current: roundTrip, previous: b.current, since: now}
	}
	b.current = min(b.current, roundTrip)
}

func (b *base) value() time.Duration {
	if b.previous == 0 {
		return b.current
	}
	return min(b.current, b.previous)
}

// round collects round-trip samples. The shortest of them gives the queueing delay.
type round struct {
	previous time.Duration // when the previous round ended
	sent     uint64        // the connection's count of sent packets at that time
	first    time.Duration // time of this round's first sample
	samples  int
	shortest time.Duration
}

// trial watches the first rounds after a gap begins, to distinguish a longer route from a queue.
type trial struct {
	level time.Duration // round-trip time when the gap began; 0 if no trial is running
	// ceiling is the value up to which level may rise, once. The first packets after a route change
	// were sent on the old route, and only their acknowledgements took the longer one.
	ceiling time.Duration
	since   time.Duration
	rounds  int
}

// isLevel is called with the shortest round trip of each round. It reports whether the trial has just
// ended without any sign of a queue. Jitter can only lengthen a round trip, so the tolerance is larger
// upwards than downwards.
func (t *trial) isLevel(now, roundTrip time.Duration) bool {
	if t.level > 0 && roundTrip >= t.level+fullQueue && roundTrip <= t.ceiling {
		*t = trial{level: roundTrip, since: now}
		return false
	}
	if roundTrip <= t.level-emptyQueue || roundTrip >= t.level+fullQueue {
		t.level = 0
	}
	t.rounds++
	return t.level > 0 && t.rounds >= trialRounds && now-t.since >= trialTrips*t.level
}

// lossInterval is the state of the current interval of loss measurement.
type lossInterval struct {
	since          time.Duration
	from           Sample        // the sample at the start of the interval
	linkLost       uint64        // tally.lost at the start of the interval
	shortest       time.Duration // shortest round trip in the interval; 0 if none was measured
	heavyIntervals int           // number of consecutive intervals with heavy loss
	fastUntil      time.Duration // no rate is set before this time; see fastFor
}

// Moved informs the gauge that packets now take a different path, which has its own round-trip time.
// While there is a gap, the gauge keeps its base round trip. The slow link may be part of both paths,
// and its queue would still be full.
func (g *Gauge) Moved() {
	if g.gap == 0 {
		g.base = base{}
		g.round.samples = 0
	}
	g.losses.from = g.last
	g.losses.heavyIntervals = 0
	g.policer.endRun()
}

// Observe processes the current statistics, and returns the gap between small packets. A gap of 0 means
// that the link is not congested. Call it often while a stream is busy, because it misses the round
// trips that are measured between two calls.
func (g *Gauge) Observe(now time.Duration, s Sample) (gap time.Duration, found Finding) {
	if !g.started {
		g.base.add(now, s.Shortest, baseLifetime)
	}
	if !g.started || now-g.lastAt >= forgetAfter {
		g.gap = 0
		g.round = round{previous: now, sent: s.Sent}
		g.trial = trial{}
	}
	if !g.started || s.Connection != g.last.Connection {
		g.started = true
		g.last = s
		g.lastAt = now
		g.losses = lossInterval{since: now, from: s, linkLost: g.counter.lost, fastUntil: g.losses.fastUntil}
		g.round.sent = s.Sent
		g.policer.endRun()
	}
	if g.policer.expire(now) {
		g.rate = linkRate{}
	}

	isNew := s.RoundTrip != g.last.RoundTrip || (s.Received != g.last.Received && now-g.lastAt >= sameAfter)
	if isNew && s.RoundTrip > 0 {
		g.last, g.lastAt = s, now
		g.losses.shortest = min(cmp.Or(g.losses.shortest, s.RoundTrip), s.RoundTrip)
		found = g.measure(now, s.RoundTrip)
	}

	g.counter.add(now, s)
	found = cmp.Or(g.countLosses(now, s), found)
	g.rate.update(now, s.RoundTrip, g.base.value(), g.counter.tally)
	g.rate.expire(now, g.gap)
	return g.gap, found
}

// Rate returns the pacing rate for long packets, as of the last Observe. It is in bytes per second,
// including all headers. It is 0 unless the link has a short queue or a policer.
func (g *Gauge) Rate() int { return int(g.rate.bytes) }

// isSlow reports whether the link is known to be slow. A small extra delay is then treated as a queue,
// not as jitter.
func (g *Gauge) isSlow() bool { return g.gap > 0 || g.rate.bytes > 0 }

// measure adds a round-trip sample to the current round, and updates the gap if the round is complete.
func (g *Gauge) measure(now, roundTrip time.Duration) Finding {
	if g.rate.bytes > 0 {
		g.base.add(now, roundTrip, rateLimitedBaseLifetime)
	} else {
		g.base.add(now, roundTrip, baseLifetime)
	}

	r := &g.round
	if !g.isSlow() && roundTrip-g.base.value() < fullQueue {
		*r = round{previous: now, sent: g.last.Sent} // the next round begins with the first delayed packet
		return Nothing
	}

	if r.samples == 0 {
		r.first = now
		r.shortest = roundTrip
	}
	r.samples++
	r.shortest = min(r.shortest, roundTrip)

	if r.samples < roundSamples || now-r.first < roundTime {
		return Nothing
	}
	needsLongRound := g.gap == 0 && g.base.value() < lanRoundTrip
	if needsLongRound && (r.samples < lanSamples || now-r.first < lanRoundTime) {
		return Nothing
	}

	ended := *r
	*r = round{previous: now, sent: g.last.Sent}
	return g.endRound(now, ended)
}

// endRound updates the gap from a completed round.
func (g *Gauge) endRound(now time.Duration, r round) Finding {
	if g.trial.isLevel(now, r.shortest) {
		g.gap = 0
		g.base = base{current: min(g.trial.level, r.shortest), since: now}
		g.trial = trial{}
		return Free
	}

	wasFree := !g.isSlow()
	queue := max(0, r.shortest-g.base.value())
	isBusy := !wasFree || time.Duration(g.last.Sent-r.sent)*max(busyEvery, queue/2) >= now-r.previous
	g.rate.noteQueueDelay(now, r.shortest, queue)

	halfLife := max(minHalfLife, halfLifeTrips*r.shortest)
	g.gap = time.Duration(float64(g.gap) * math.Exp2(-float64(now-r.previous)/float64(halfLife)))
	if g.gap < minGap {
		g.gap = 0
	}

	becameFull := isBusy && queue >= fullQueue
	isStillFull := g.isSlow() && queue >= emptyQueue
	if !becameFull && !isStillFull {
		return Nothing
	}

	if wasFree {
		g.trial = trial{level: r.shortest, ceiling: r.shortest + queue + emptyQueue, since: now}
	}
	g.gap = min(max(g.gap, queue), MaxGap)
	return Full
}

// countLosses evaluates the loss interval once it is complete. It raises the gap while the loss is
// heavy, and sets a rate if it detects a short queue or a policer.
func (g *Gauge) countLosses(now time.Duration, s Sample) Finding {
	l := &g.losses
	sent := s.Sent - l.from.Sent
	if s.Sent < l.from.Sent || sent < lossPackets || now-l.since < max(lossTime, s.RoundTrip) {
		return Nothing
	}

	lost := float64(s.Lost) - float64(l.from.Lost) // can be negative, because QUIC corrects spurious losses
	counted := *l
	l.since = now
	l.from = s
	l.linkLost = g.counter.lost
	l.shortest = 0
	if counted.carried(now, s) > maxRate {
		l.fastUntil = now + fastFor
	}

	linkLost := float64(l.linkLost - counted.linkLost)
	if g.policer.refute(now, counted.offered(now, s), float64(sent), linkLost) {
		g.rate = linkRate{}
		g.gap = 0
		l.heavyIntervals = 0
		return Free
	}

	if lost < heavyLoss*float64(sent) {
		l.heavyIntervals = 0
		g.policer.noteLightLoss()
		return Nothing
	}

	l.heavyIntervals++
	g.trial = trial{}
	if l.heavyIntervals >= lossesForGap || g.gap > 0 {
		g.gap = min(max(2*g.gap, firstLossGap), MaxGap)
	}

	isShort := g.rate.bytes > 0 || s.RoundTrip-g.base.value() < longQueue
	isOverflow := linkLost >= heavyLoss*float64(sent) && now >= l.fastUntil
	hasQueue := counted.shortest-g.base.value() >= shortQueue
	isPoliced := false
	if hasQueue || counted.shortest == 0 || !isOverflow {
		g.policer.endRun()
	} else {
		isPoliced = g.policer.noteHeavyLoss(now, float64(sent), linkLost)
	}
	if isPoliced {
		g.gap = max(g.gap, policedGap)
	}

	hasShortQueue := g.isSlow() && isShort && hasQueue
	if (isOverflow && hasShortQueue) || isPoliced {
		if g.rate.bytes == 0 {
			g.policer.ownsRate = isPoliced
		}
		g.rate.noteOverflow(now, s.RoundTrip, counted.carried(now, s))
	}

	if l.heavyIntervals == lossesForFull || (isPoliced && g.policer.hasEased) {
		return Full
	}
	return Nothing
}

// offered returns the rate at which QUIC has sent during the interval, in bytes per second. It includes
// the headers of a direct path.
func (l lossInterval) offered(now time.Duration, s Sample) float64 {
	return float64(s.SentBytes-l.from.SentBytes+(s.Sent-l.from.Sent)*headers) / (now - l.since).Seconds()
}

// carried estimates the rate that the link has delivered during the interval, in bytes per second. It
// counts received packets, because on a slow link the peer acknowledges each packet separately.
func (l lossInterval) carried(now time.Duration, s Sample) float64 {
	size := headers + (s.SentBytes-l.from.SentBytes)/(s.Sent-l.from.Sent)
	return float64((s.Received-l.from.Received)*size) / (now - l.since).Seconds()
}
