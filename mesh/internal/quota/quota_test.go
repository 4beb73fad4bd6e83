package quota_test

import (
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/internal/quota"
)

func TestTake(t *testing.T) {
	const rate, burst = 2, 10
	var q quota.Quota
	for i, step := range []struct {
		at   time.Duration
		n    float64
		want bool
	}{
		{0, 11, false}, {0, 4, true}, {0, 6, true}, {0, 1, false}, // the initial burst
		{time.Second, 2, true}, {time.Second, 1, false}, // one second refills two tokens
		{500 * time.Millisecond, 1, false},                                 // no refill if the clock goes backwards
		{time.Hour, 10, true}, {time.Hour, 1, false}, {time.Hour, 0, true}, // the refill is capped at burst
	} {
		if got := q.Take(step.at, step.n, rate, burst); got != step.want {
			t.Errorf("step %d: Take = %v, want %v", i, got, step.want)
		}
	}
}
