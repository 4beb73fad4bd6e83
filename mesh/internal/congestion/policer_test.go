package congestion_test

import (
	"testing"
	"time"
)

func TestPolicer(t *testing.T) {
	const s = time.Second
	type spell struct {
		lasts time.Duration
		loss  float64
	}

	for name, c := range map[string]struct {
		spells    []spell
		isPoliced bool
	}{
		"most packets are lost for long":      {[]spell{{5 * s, 0.7}}, true},
		"the loss comes back":                 {[]spell{{2 * s, 0.8}, {3 * s, 0}, {s, 0.5}}, true},
		"a fade":                              {[]spell{{2 * s, 0.8}, {3 * s, 0}}, false},
		"two fades, far apart":                {[]spell{{2 * s, 0.8}, {70 * s, 0}, {2 * s, 0.8}}, false},
		"two short outages":                   {[]spell{{s / 2, 1}, {3 * s, 0}, {s / 2, 1}, {s, 0}}, false},
		"random loss after a policer is gone": {[]spell{{5 * s, 0.7}, {70 * s, 0.2}}, false},
	} {
		l := newLine()
		for _, spell := range c.spells {
			l.run(spell.lasts, 200*ms, ms, spell.loss)
		}

		if rate := l.Rate(); (rate > 0) != c.isPoliced || c.isPoliced && l.fulls == 0 {
			t.Errorf("%s: the rate is %d with %d Full findings, want a policer detected: %v", name, rate, l.fulls, c.isPoliced)
		}
	}
}

// One small packet every 125 ms is 13 kbit/s, which even the slowest link can carry. Heavy loss at that rate
// therefore rules out a policer.
func TestLossOfFewPacketsRefutesAPolicer(t *testing.T) {
	for loss, isPoliced := range map[float64]bool{0: true, 0.05: true, 0.3: false} {
		l := newLine()
		l.run(5*time.Second, 200*ms, ms, 0.7)
		l.every = 125 * ms
		l.run(10*time.Second, 200*ms, ms, loss)
		if rate := l.Rate(); (rate > 0) != isPoliced || (l.fulls > 0) != isPoliced {
			t.Errorf("loss %v: the rate is %d with %d Full findings, want a policer detected: %v", loss, rate, l.fulls, isPoliced)
		}
	}
}

func TestPolicerIsRefutedOnlyOnce(t *testing.T) {
	l := newLine()
	for round := range 11 {
		if round == 10 { // the gauge forgets the policer
			l.run(70*time.Second, 200*ms, ms, 0)
		}
		l.every = 16 * ms
		l.run(5*time.Second, 200*ms, ms, 0.7)
		l.every = 125 * ms
		l.run(10*time.Second, 200*ms, ms, 0.3)
		if rate := l.Rate(); (rate > 0) != (round%10 > 0) {
			t.Errorf("round %d: the rate is %d, want 0 in rounds 0 and 10 only", round, rate)
		}
	}
}

// A policer is removed, and pacing stops. Then a short queue sets a new pacing rate, which must stay when the
// gauge forgets the policer.
func TestForgettingAPolicerKeepsTheRateOfAQueue(t *testing.T) {
	l := newLine()
	l.run(5*time.Second, 200*ms, ms, 0.7)
	if l.run(50*time.Second, 200*ms, ms, 0); l.Rate() > 0 {
		t.Fatalf("after the policer was removed, the rate is %d, want 0", l.Rate())
	}
	l.run(time.Second, 400*ms, ms, 0)
	l.run(3*time.Second, 400*ms, ms, 0.5)
	if l.run(15*time.Second, 300*ms, ms, 0); l.Rate() == 0 {
		t.Error("with a short queue, the rate is 0, want more")
	}
}

// In a small sample, 30 % random loss often hits half of the packets by chance. That must not be mistaken for a
// policer.
func TestRandomLossIsNoPolicer(t *testing.T) {
	for _, every := range []time.Duration{16 * ms, 100 * ms} {
		l := newLine()
		l.every = every
		for range 3600 {
			if l.run(time.Second, 200*ms, ms, 0.3); l.Rate() > 0 {
				t.Fatalf("with a packet every %v, a rate was set after %v, want none", every, l.now)
			}
		}
	}
}
