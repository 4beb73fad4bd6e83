package standstill_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/standstill"
)

// TestWatchesWakeTogether checks that two watches wake at the same times, so a second session adds no wake-ups.
// Idle time must not be reported as a pause.
func TestWatchesWakeTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 5500*time.Millisecond)
		defer cancel()
		var woke [2][]time.Time
		var running sync.WaitGroup
		for i := range woke {
			time.Sleep(300 * time.Millisecond)
			noting := standstill.WithHold(ctx, func() { woke[i] = append(woke[i], time.Now()) })
			running.Go(func() {
				new(standstill.Watch).Run(noting, func() bool { return true }, func(d time.Duration) { t.Errorf("a pause of %v", d) })
			})
		}
		running.Wait()
		if len(woke[0]) != 5 || !slices.EqualFunc(woke[0], woke[1], time.Time.Equal) {
			t.Errorf("wake-up times = %v, want the same 5 for both watches", woke)
		}
	})
}
