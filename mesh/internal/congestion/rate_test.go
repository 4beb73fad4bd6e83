package congestion_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/internal/congestion"
)

// ratedLine returns a link whose short queue has just overflowed, so that it has a pacing rate.
func ratedLine(t *testing.T) *line {
	t.Helper()
	l := newLine()
	if l.run(5*time.Second, 350*ms, ms, 0.7); l.Rate() == 0 {
		t.Fatal("the line has no rate")
	}
	return l
}

// bulk sends 1000-byte packets at the gauge's pacing rate, over a link with a capacity of carries bytes/s. The
// pacer delays each packet by 0.9 s, and discards dropped packets for each one that it sends.
//
// bulk stops early if pacing ends. It returns the highest rate, and the fraction of packets that the link lost.
func (l *line) bulk(d time.Duration, carries int, dropped uint64) (highest int, loss float64) {
	var sent, lost, room float64
	for until := l.now + d; l.now < until && l.Rate() > 0; sent++ {
		rate := l.Rate()
		highest = max(highest, rate)
		l.now += 1000 * time.Second / time.Duration(rate)
		l.sample.Sent += 1 + dropped
		l.sample.SentBytes += (1 + dropped) * 876
		l.sample.Passed += 1000
		l.sample.Dropped += dropped
		l.sample.Lost += dropped

		if room = min(room+float64(carries)/float64(rate), 2); room < 1 {
			l.sample.Lost++
			lost++
		} else {
			room--
			l.sample.Received++
			l.sample.RoundTrip = 1100*ms + time.Duration(l.random.Int64N(int64(ms)))
		}

		l.gap, _ = l.Observe(l.now, l.sample)
	}
	return highest, lost / sent
}

func TestRateEndsWhenTheLineIsFast(t *testing.T) {
	for _, dropped := range []uint64{0, 3} {
		l := ratedLine(t)
		if l.bulk(10*time.Second, 1e9, dropped); l.Rate() > 0 {
			t.Errorf("with %d pacer drops per packet, the rate is %d, want 0", dropped, l.Rate())
		}
	}
}

func TestRateStaysNearThatOfTheLine(t *testing.T) {
	for _, carries := range []int{2500, 4000, 9000, 20000} {
		l := ratedLine(t)
		highest, loss := l.bulk(5*time.Minute, carries, 0)
		if rate := l.Rate(); rate < carries/2 || highest > 3*carries || loss > 0.3 {
			t.Errorf("capacity %d bytes/s: rate %d, peak %d, loss %.0f %%; want at least half, at most triple, and at most 30 %%", carries, rate, highest, 100*loss)
		}
		if l.bulk(25*time.Second, 1e9, 0); l.Rate() > 0 {
			t.Errorf("after a link of %d bytes/s became fast, the rate is %d, want 0", carries, l.Rate())
		}
	}
}

// QUIC reports no loss while nothing is acknowledged. The gauge must not take that as a reason to raise the rate.
func TestRateDoesNotClimbOnADeadLine(t *testing.T) {
	l := ratedLine(t)
	l.bulk(ms, 1e9, 0)
	wait := func(d time.Duration) int {
		for until := l.now + d; l.now < until; l.now += 100 * ms {
			l.sample.Passed += uint64(l.Rate() / 10)
			l.Observe(l.now, l.sample)
		}
		return l.Rate()
	}
	if before, after := wait(3*time.Second), wait(20*time.Second); after != before {
		t.Errorf("the rate changed from %d to %d, want no change", before, after)
	}
}

// After a short outage, a busy host sees many losses and a few slow round trips. That must not trigger pacing.
func TestOutageIsNoShortQueue(t *testing.T) {
	for name, test := range map[string]struct {
		packets uint64 // packets per second before the outage
		outages int
	}{"one": {20, 1}, "several on a fast line": {1000, 4}} {
		l := &line{sample: congestion.Sample{Shortest: ms}, random: rand.New(rand.NewPCG(1, 2))}
		count := func(d, roundTrip time.Duration, sent, lost, received uint64) {
			l.now += d
			l.sample.Sent += sent
			l.sample.SentBytes += sent * 1200
			l.sample.Lost += lost
			l.sample.Received += received
			l.sample.RoundTrip = roundTrip + time.Duration(l.random.Int64N(int64(ms)))
			l.Observe(l.now, l.sample)
		}

		for range 3 {
			count(time.Second, ms, test.packets, 0, test.packets/2)
		}
		for range test.outages {
			count(600*ms, 95*ms, 26, 19, 1)
		}

		if rate := l.Rate(); rate > 0 {
			t.Errorf("%s: the rate is %d bytes/s, want 0", name, rate)
		}
	}
}

// A burst after a pause must not trigger pacing, even if jitter delayed the last response before the pause.
func TestBurstAfterAPauseGetsNoRate(t *testing.T) {
	for _, pause := range []time.Duration{950 * ms, 5 * time.Second} {
		var g congestion.Gauge
		s := congestion.Sample{Shortest: 40 * ms, RoundTrip: 140 * ms}
		g.Observe(0, s)
		for now := pause; now < pause+140*ms; now += 20 * ms {
			s.Sent, s.SentBytes = s.Sent+2, s.SentBytes+2400
			g.Observe(now, s)
		}
		if rate := g.Rate(); rate > 0 {
			t.Errorf("after a pause of %v, the rate is %d bytes/s, want 0", pause, rate)
		}
	}
}

// Silence after a late response could mean a queue that drops all large packets. An outage is far more likely, so
// the gauge must not start pacing.
func TestCutOfALineWithJitterGetsNoRate(t *testing.T) {
	var g congestion.Gauge
	s := congestion.Sample{Shortest: 40 * ms}
	for now := 100 * ms; now < 4*time.Second; now += 100 * ms {
		s.Sent, s.SentBytes = s.Sent+2, s.SentBytes+2*1200
		if now <= 2*time.Second {
			s.Received, s.RoundTrip = s.Received+1, 140*ms+now/1000
		}
		g.Observe(now, s)
	}
	if rate := g.Rate(); rate > 0 {
		t.Errorf("the rate is %d bytes/s, want 0", rate)
	}
}

// Pacing delays each burst, which looks like a queue, and QUIC takes only one round-trip sample per burst. Pacing
// must end nevertheless.
func TestRateEndsUnderBursts(t *testing.T) {
	l := ratedLine(t)
	for until := l.now + 2*time.Minute; l.now < until && l.Rate() > 0; l.now += 4 * time.Second {
		l.sample.Sent, l.sample.SentBytes, l.sample.Passed = l.sample.Sent+4, l.sample.SentBytes+3644, l.sample.Passed+4140
		l.sample.Received, l.sample.RoundTrip = l.sample.Received+2, 300*ms+l.now/1e5
		l.Observe(l.now, l.sample)
	}
	if rate := l.Rate(); rate > 0 {
		t.Errorf("the rate is %d, want 0", rate)
	}
}
