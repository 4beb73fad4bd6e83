package cluster

import (
	"testing"
	"time"
)

func TestThrottleIgnoresSingleStall(t *testing.T) {
	const ms = time.Millisecond
	r := Throttle{Factor: 9, Longest: 5 * time.Second}
	for i, round := range []struct{ took, want time.Duration }{
		{3000 * ms, 0}, {ms, 9 * ms}, // a stall at the start
		{3000 * ms, 9 * ms}, {ms, 9 * ms}, // a single stall later on
		{100 * ms, 9 * ms}, {100 * ms, 900 * ms}, // sustained load
		{3000 * ms, 900 * ms}, {3000 * ms, r.Longest}, // a slow disk
	} {
		if have := r.PauseAfter(round.took); have != round.want {
			t.Errorf("round %d took %v: the pause is %v, want %v", i, round.took, have, round.want)
		}
	}
}
