package age_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/kernel/standstill"
	"github.com/serialspan/serialspan/bridge/internal/stream/age"
)

// startLateClock returns a Clock whose watch is late for its first tick, which is due after a second.
func startLateClock(t *testing.T, late time.Duration) *age.Clock {
	clock := age.NewClock(func() time.Duration { return 0 })
	resumes := time.Now().Add(time.Second + late)
	t.Cleanup(clock.Start(standstill.WithHold(t.Context(), func() { time.Sleep(time.Until(resumes)) })))
	return clock
}

// keepBusy uses the clock once a millisecond, as the clients of an attachment do.
func keepBusy(clock *age.Clock, d time.Duration) {
	for began := time.Now(); time.Since(began) < d; time.Sleep(time.Millisecond) {
		clock.Now()
	}
}

// After a pause, other goroutines can run long before the watch does. They must not each find a new delay.
func TestOneDelayStartsFewChecks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const late, sources = 400 * time.Millisecond, 12
		clock := startLateClock(t, late)
		var checks atomic.Int32
		for range sources {
			source := age.NewSource(clock.Now(), age.PTYCapacity, func() bool { checks.Add(1); return true })
			source.BeginRead()
			defer source.EndRead()
		}

		keepBusy(clock, 3*time.Second)
		if got := checks.Load(); got < sources || got > 10*sources {
			t.Errorf("%d sources made %d checks, want 1 to 10 each", sources, got)
		}
	})
}

// On an overloaded host, a check can take longer than the time until the next one is requested.
func TestSlowChecksDoNotPileUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := startLateClock(t, 900*time.Millisecond)
		var running atomic.Int32
		source := age.NewSource(clock.Now(), age.PTYCapacity, func() bool {
			if n := running.Add(1); n > 1 {
				t.Errorf("%d checks are running, want at most one", n)
			}
			time.Sleep(300 * time.Millisecond)
			running.Add(-1)
			return true
		})

		source.BeginRead()
		keepBusy(clock, 4*time.Second)
		if got, _ := source.EndRead().AgeRange(); got != 0 {
			t.Errorf("bytes from long after the delay are %v old, want 0", got)
		}
	})
}

// The process stops a second time before its watch has run. Bytes from that time must not count as fresh.
func TestSecondPauseWithinOneDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := startLateClock(t, 900*time.Millisecond)
		var hasBytes atomic.Bool
		source := age.NewSource(clock.Now(), age.PTYCapacity, func() bool { return !hasBytes.Load() })
		source.BeginRead()

		time.Sleep(1200 * time.Millisecond)
		clock.Now()
		synctest.Wait()

		const secondPause = 500 * time.Millisecond
		hasBytes.Store(true)
		time.Sleep(secondPause)
		if got, _ := source.EndRead().AgeRange(); got != secondPause {
			t.Errorf("the bytes are %v old, want %v", got, secondPause)
		}
	})
}
