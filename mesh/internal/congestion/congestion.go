// Package congestion finds out whether the line to a member is full, and how far apart small packets
// should be then. A relayed packet has some 270 bytes of headers, so a stream of small writes fills a
// line that could carry its bytes easily. QUIC does not prevent that: it counts only its own bytes, and
// it slows down only after a loss.
//
// There are two signs of a full line:
//
//   - The round trip stays above the shortest recent one. The difference is the time that a packet spends
//     in a queue. The gap becomes that long, so the queue has about one of our packets.
//   - Many packets get lost for a while, as on a line with a short queue or none (policer.go). The gap doubles.
//
// A route that has become longer looks like a queue at first. But a queue grows or drains when the gap
// begins, and a longer route does neither. So if the round trip stays level, the gap ends at once.
//
// Without these signs the gap shrinks, and ends. The gap never limits bytes: a full packet need not wait. So
// a queue that other programs fill cannot starve a session.
//
// On a line with a very short queue or with a policer, the gauge also sets a rate. Two simpler rules fail on
// lines with jitter. Without a rate, the latest round trip and the lost bytes make such a line look full. And
// if a second without an answer gave a line the lowest rate, a stream would be slow after each cut.
//
// It is a pure machine. Times are monotonic, since any fixed start.
package congestion

import (
	"cmp"
	"math"
	"time"
)

const (
	// MaxGap lets two packets and a repeat pass within a session's deadline for silence.
	MaxGap = 800 * time.Millisecond
	// A gap ends below minGap: a USB adapter's pieces are further apart.
	minGap = 15 * time.Millisecond

	// A gap begins at a queue of fullQueue, which is more than the jitter of Wi-Fi and LTE. It then
	// follows any queue of more than emptyQueue.
	fullQueue, emptyQueue = 150 * time.Millisecond, 50 * time.Millisecond
	// The queue is that of the fastest packet in a round. A round has at least roundSamples round
	// trips and lasts at least roundTime, so that one late packet or a pause of the process is no queue.
	roundSamples, roundTime = 3, 200 * time.Millisecond
	// A round trip below nearTrip is that of a LAN. There a late answer rather comes from a busy host or
	// from Wi-Fi that saves power, so the round that begins a gap is longer.
	lanRoundTrip, lanSamples, lanRoundTime = 10 * time.Millisecond, 8, 2 * time.Second
	// A gap begins only if packets have left at least every busyEvery, or two are in the queue. Fewer fill no
	// line, so the queue is that of others, and waiting would not shorten it.
	busyEvery = 250 * time.Millisecond
	// A gap is forgotten after forgetAfter without a round trip.
	forgetAfter = 30 * time.Second
	// QUIC does not say when it has measured. A round trip that equals the one before counts as a
	// new one after sameAfter.
	sameAfter = 500 * time.Millisecond
	// The shortest round trip is remembered for one to two baseLife. Then a route that has become
	// longer while the line was full does not count as a queue any more.
	baseLifetime = 30 * time.Second
	// On a line with a short queue it is thinBaseLife. Forgetting shrinks the gap until that queue overflows.
	rateLimitedBaseLifetime = 5 * time.Minute
	// A trial lasts for trialRounds rounds and trialTrips round trips. The effect of a gap shows after one.
	trialRounds, trialTrips = 2, 3

	// The gap halves in halfLifeTrips round trips, and no faster than in minHalfLife.
	halfLifeTrips, minHalfLife = 6, 2 * time.Second

	// Loss is counted over at least lossPackets packets, a round trip and lossTime. From heavyLoss on
	// it is a sign of a full line; random loss on a line that works is lower.
	lossPackets, lossTime, heavyLoss = 12, 500 * time.Millisecond, 0.25
	// firstLossGap begins after lossesForGap such counts in a row. One alone may be a short outage.
	lossesForGap, firstLossGap = 2, 50 * time.Millisecond
	// After lossesForFull in a row, repeats of packets have had their time and have not helped.
	lossesForFull = 6
)

// Sample is what a QUIC connection has counted so far.
type Sample struct {
	Connection           uint64        // differs between the connections to a member
	RoundTrip            time.Duration // the latest
	Shortest             time.Duration // round trip of the connection
	Sent, Lost, Received uint64        // packets
	SentBytes            uint64

	// Gauge.Rate has let so many bytes pass, and dropped so many packets, of all connections to the member.
	Passed, Dropped uint64
}

// HasQueue reports whether the latest packet has waited in a queue.
func (s Sample) HasQueue() bool { return s.RoundTrip-s.Shortest >= fullQueue }

// Finding is what a Gauge has just found out.
type Finding int

// The findings.
const (
	Nothing Finding = iota
	Full            // the line is full
	Free            // the latest findings of Full were wrong: the route has become longer, or the loss is random
)

// Gauge judges the line to one member. The zero value is a free line. It is not safe for concurrent use.
type Gauge struct {
	gap     time.Duration
	base    base
	round   round
	trial   trial
	losses  lossInterval
	counter counter
	rate    linkRate
	policer policer

	last    Sample // the latest that has counted
	lastAt  time.Duration
	started bool
}

// base is the shortest round trip of this period and of the one before; 0: none.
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

// round collects round trips.
type round struct {
	previous time.Duration // when the round before it ended
	sent     uint64        // packets of the connection by then
	first    time.Duration // time of its first sample
	samples  int
	shortest time.Duration
}

// trial watches the first rounds of a gap, to tell a longer route from a queue.
type trial struct {
	level time.Duration // round trip with which the gap began; 0: there is no trial
	// The first packets have taken the longer route only on their way back. So the level may rise once, up
	// to ceiling.
	ceiling time.Duration
	since   time.Duration
	rounds  int
}

// isLevel takes the shortest round trip of a round. It reports whether the trial has just ended without
// a sign of a queue. Jitter only lengthens a round trip, so it may rise by more than it may fall.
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

// lossInterval counts lost packets.
type lossInterval struct {
	since          time.Duration
	from           Sample        // at since
	linkLost       uint64        // tally.lost at since
	shortest       time.Duration // round trip since then; 0: none
	heavyIntervals int           // counts in a row with heavyLoss
	fastUntil      time.Duration // see fastFor
}

// Moved says that packets take another path, which has its own round trip. While there is a gap, the
// shortest round trip stays: the thin line may be part of both paths, and its queue is still full.
func (g *Gauge) Moved() {
	if g.gap == 0 {
		g.base = base{}
		g.round.samples = 0
	}
	g.losses.from = g.last
	g.losses.heavyIntervals = 0
	g.policer.endRun()
}

// Observe takes the present counts, and returns the gap between small packets; 0: the line is free. Call
// it often while a stream is busy: it misses the round trips between two calls.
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

// Rate returns the rate for long packets on a line with a short queue or a policer, as of the last Observe. It is in
// bytes/s with all headers; 0: there is none.
func (g *Gauge) Rate() int { return int(g.rate.bytes) }

// isSlow reports whether the line is known to be thin, so that a short queue is no jitter.
func (g *Gauge) isSlow() bool { return g.gap > 0 || g.rate.bytes > 0 }

// measure takes a round trip, and sets the gap at the end of a round.
func (g *Gauge) measure(now, roundTrip time.Duration) Finding {
	if g.rate.bytes > 0 {
		g.base.add(now, roundTrip, rateLimitedBaseLifetime)
	} else {
		g.base.add(now, roundTrip, baseLifetime)
	}
	r := &g.round
	if !g.isSlow() && roundTrip-g.base.value() < fullQueue {
		*r = round{previous: now, sent: g.last.Sent} // so the next round begins with the first late packet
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

// endRound sets the gap.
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

// countLosses raises the gap while the loss is heavy. It returns what this count shows.
func (g *Gauge) countLosses(now time.Duration, s Sample) Finding {
	l := &g.losses
	sent := s.Sent - l.from.Sent
	if s.Sent < l.from.Sent || sent < lossPackets || now-l.since < max(lossTime, s.RoundTrip) {
		return Nothing
	}
	lost := float64(s.Lost) - float64(l.from.Lost) // QUIC takes back losses that were none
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

// offered returns what QUIC has sent, bytes/s with the headers of a direct path.
func (l lossInterval) offered(now time.Duration, s Sample) float64 {
	return float64(s.SentBytes-l.from.SentBytes+(s.Sent-l.from.Sent)*headers) / (now - l.since).Seconds()
}

// carried returns what the line has carried, bytes/s. On a thin line, the peer acknowledges each packet by itself.
func (l lossInterval) carried(now time.Duration, s Sample) float64 {
	size := headers + (s.SentBytes-l.from.SentBytes)/(s.Sent-l.from.Sent)
	return float64((s.Received-l.from.Received)*size) / (now - l.since).Seconds()
}
