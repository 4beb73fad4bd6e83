package standstill_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/kernel/standstill"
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

// After a pause, the end of ctx may reach a watch before its tick does. The pause must be reported once in either
// order. A watch that is only a little late reports nothing.
func TestPauseBeforeTheEnd(t *testing.T) {
	for pause, want := range map[time.Duration][]time.Duration{0: nil, 300 * time.Millisecond: nil, 1900 * time.Millisecond: nil, time.Minute: {time.Minute}} {
		synctest.Test(t, func(t *testing.T) {
			for range 50 { // select chooses at random
				ctx, cancel := context.WithCancel(t.Context())
				pauseAndCancel := sync.OnceFunc(func() { time.Sleep(pause); cancel() })
				isNeeded := func() bool { pauseAndCancel(); return true }

				var got []time.Duration
				new(standstill.Watch).Run(ctx, isNeeded, func(d time.Duration) { got = append(got, d) })
				if !slices.Equal(got, want) {
					t.Fatalf("a pause of %v was reported as %v, want %v", pause, got, want)
				}
			}
		})
	}
}
