package congestion_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/internal/congestion"
)

const ms = time.Millisecond

// line simulates a network link, and feeds its Gauge one packet every 16 ms by default.
type line struct {
	congestion.Gauge
	now    time.Duration
	sample congestion.Sample
	random *rand.Rand
	every  time.Duration // interval between packets; at least 16 ms is used

	gap, largest time.Duration
	fulls        int // number of Full findings since the last Free
}

func newLine() *line {
	l := &line{sample: congestion.Sample{Shortest: 200 * ms}, random: rand.New(rand.NewPCG(1, 2))}
	l.run(5*time.Second, 200*ms, ms, 0)
	return l
}

func (l *line) run(d, roundTrip, jitter time.Duration, loss float64) {
	for until := l.now + d; l.now < until; l.now += max(16*ms, l.every) {
		l.sample.Sent++
		l.sample.SentBytes += 76
		if l.random.Float64() < loss {
			l.sample.Lost++
		} else {
			l.sample.Received++
			l.sample.RoundTrip = roundTrip + time.Duration(l.random.Int64N(int64(jitter)))
		}

		var found congestion.Finding
		l.gap, found = l.Observe(l.now, l.sample)
		switch found {
		case congestion.Full:
			l.fulls++
		case congestion.Free:
			l.fulls = 0
		}
		l.largest = max(l.largest, l.gap)
	}
}

func TestUncongestedLinksGetNoGap(t *testing.T) {
	for name, play := range map[string]func(*line){
		"jitter":      func(l *line) { l.run(10*time.Minute, 200*ms, 200*ms, 0) },
		"random loss": func(l *line) { l.run(10*time.Minute, 200*ms, ms, 0.1) },
		"a pause":     func(l *line) { l.run(100*ms, 2*time.Second, ms, 0) },
		"an outage":   func(l *line) { l.run(200*ms, 200*ms, ms, 1) },
		"another path": func(l *line) {
			l.Moved()
			l.run(time.Minute, 900*ms, ms, 0)
		},
	} {
		l := newLine()
		play(l)
		if l.run(time.Second, 200*ms, ms, 0); l.largest > 0 || l.fulls > 0 {
			t.Errorf("%s: the largest gap is %v with %d Full findings, want neither", name, l.largest, l.fulls)
		}
	}
}

func TestGapFollowsTheQueue(t *testing.T) {
	l := newLine()
	if l.run(500*ms, 600*ms, ms, 0); l.gap.Round(10*ms) != 400*ms || l.fulls == 0 {
		t.Errorf("with a 400ms queue, the gap is %v with %d Full findings; want 400ms and at least one", l.gap, l.fulls)
	}
	if l.run(time.Second, 5*time.Second, ms, 0); l.gap != congestion.MaxGap {
		t.Errorf("with a long queue, the gap is %v, want MaxGap", l.gap)
	}
	l.sample = congestion.Sample{Connection: 1, RoundTrip: 2 * time.Second, Shortest: 2 * time.Second}
	if l.run(10*time.Second, 2*time.Second, ms, 0); l.gap != congestion.MaxGap {
		t.Errorf("after reconnecting during congestion, the gap is %v, want MaxGap", l.gap)
	}
	if l.run(15*time.Second, 200*ms, ms, 0); l.gap != 0 {
		t.Errorf("after the congestion ended, the gap is %v, want 0", l.gap)
	}
}

// On a congested link, a new connection can wait many seconds for its first acknowledgement. The gap must stay in
// place until then.
func TestConnectionWithoutARoundTripKeepsTheGap(t *testing.T) {
	l := newLine()
	l.run(500*ms, 600*ms, ms, 0)
	l.run(time.Second, 5*time.Second, ms, 0)
	l.sample = congestion.Sample{Connection: 1}
	if l.run(10*time.Second, 0, 1, 0); l.gap != congestion.MaxGap {
		t.Errorf("the gap is %v, want MaxGap", l.gap)
	}
}

func TestLongerRouteIsNotMistakenForAQueue(t *testing.T) {
	for _, before := range []time.Duration{ms, 200 * ms} {
		for _, step := range []time.Duration{160 * ms, 200 * ms, 600 * ms} {
			for _, jitter := range []time.Duration{ms, 80 * ms} {
				l := &line{sample: congestion.Sample{Shortest: before}, random: rand.New(rand.NewPCG(1, 2))}
				l.run(time.Second, before, ms, 0)
				l.run(step/2, before+step/2, ms, 0) // packets in flight take the longer route only on the way back
				l.run(5*time.Second, before+step, jitter, 0.05)
				l.largest = 0
				if l.run(time.Minute, before+step, jitter, 0.05); l.largest > 0 || l.fulls > 0 {
					t.Errorf("round trip rose to %v from %v, jitter %v: the largest gap is %v with %d Full findings, want neither", before+step, before, jitter, l.largest, l.fulls)
				}
			}
		}
	}
}

func TestQueueIsNotMistakenForALongerRoute(t *testing.T) {
	for name, play := range map[string]func(*line){
		"it grows":     func(l *line) { l.run(10*time.Second, 1200*ms, ms, 0) },
		"it drains":    func(l *line) { l.run(10*time.Second, 400*ms, ms, 0) },
		"it overflows": func(l *line) { l.run(10*time.Second, 600*ms, ms, 0.6) },
	} {
		l := newLine()
		l.run(300*ms, 600*ms, ms, 0)
		if play(l); l.gap == 0 || l.fulls == 0 {
			t.Errorf("%s: the gap is %v with %d Full findings, want both above 0", name, l.gap, l.fulls)
		}
	}
}

func TestGapEndsAfterRouteChangeDuringCongestion(t *testing.T) {
	l := newLine()
	l.run(500*ms, time.Second, ms, 0)
	if l.run(80*time.Second, 500*ms, ms, 0); l.gap != 0 {
		t.Errorf("after 80s on the longer route, the gap is %v, want 0", l.gap)
	}
}

// On a link with a short queue, loss is the only sign of congestion. The loss may also be random, so the gauge
// reports Full only after sending duplicates has had time to help.
func TestHeavyLoss(t *testing.T) {
	l := newLine()
	if l.run(2*time.Second, 200*ms, ms, 0.7); l.gap == 0 || l.fulls > 0 {
		t.Errorf("after 2s, the gap is %v with %d Full findings; want a gap but no finding", l.gap, l.fulls)
	}
	if l.run(time.Minute, 200*ms, ms, 0.7); l.largest != congestion.MaxGap || l.fulls != 1 {
		t.Errorf("after a minute, the largest gap is %v with %d Full findings, want MaxGap and 1", l.largest, l.fulls)
	}
}

func TestOnlyAShortQueueGetsARate(t *testing.T) {
	for _, test := range []struct {
		name      string
		roundTrip time.Duration
		loss      float64
		hasRate   bool
	}{
		{"heavy random loss", 200 * ms, 0.4, false},
		{"a short queue", 350 * ms, 0.7, true},
		{"a long queue", 2 * time.Second, 0.7, false},
	} {
		l := newLine()
		l.run(5*time.Second, test.roundTrip, ms, test.loss)
		if l.Rate() > 0 != test.hasRate {
			t.Errorf("%s: the rate is %d, want a rate: %v", test.name, l.Rate(), test.hasRate)
		}

		if l.run(time.Minute, 200*ms, ms, 0); l.Rate() != 0 {
			t.Errorf("%s: after the congestion ended, the rate is %d, want 0", test.name, l.Rate())
		}
	}
}

// On a LAN, hosts that are short of CPU time respond late for a while. That must not count as congestion, but a
// persistent queue must.
func TestBusyHostsOnALAN(t *testing.T) {
	l := &line{sample: congestion.Sample{Shortest: ms}, random: rand.New(rand.NewPCG(1, 2))}
	for range 10 {
		l.run(100*ms, ms, ms, 0)
		l.run(1500*ms, 200*ms, time.Second, 0)
	}
	if l.largest > 0 || l.fulls > 0 {
		t.Errorf("the largest gap is %v with %d Full findings, want neither", l.largest, l.fulls)
	}
	for queue := 400 * ms; queue < 3400*ms; queue += 200 * ms {
		l.run(200*ms, queue, ms, 0)
	}
	if l.gap == 0 {
		t.Error("with a persistent queue, the gap is 0, want more")
	}
}

func TestQuietSessionBehindTheQueueOfOthers(t *testing.T) {
	l := newLine()
	for range 20 {
		l.now += time.Second
		l.run(ms, 900*ms, ms, 0)
	}
	if l.largest > 0 || l.fulls > 0 {
		t.Errorf("the largest gap is %v with %d Full findings, want neither", l.largest, l.fulls)
	}
}

func TestGapIsForgotten(t *testing.T) {
	l := newLine()
	l.run(time.Second, 2*time.Second, ms, 0)
	if gap, _ := l.Observe(l.now+time.Hour, l.sample); l.gap == 0 || gap > 0 {
		t.Errorf("the gap is %v, and %v an hour later; want a gap that then drops to 0", l.gap, gap)
	}
}
