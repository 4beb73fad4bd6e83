package standstill

import (
	"sync"
	"time"
)

// SleepClock returns a function that tells how long this host has been suspended since the call. Go's monotonic
// clock lacks that time. The function is safe for concurrent use, costs a system call, and never goes back.
// It always returns 0 in virtual time, and on systems other than Linux.
func SleepClock() func() time.Duration {
	// In a synctest bubble, a Time has no monotonic reading for Round to strip.
	if now := time.Now(); now == now.Round(0) {
		return func() time.Duration { return 0 }
	}
	return sleepClock(bootTime)
}

// sleepClock compares Go's clock with boot, which runs on during a suspend. The order of the readings
// ensures that a delay between two of them never counts as sleep.
func sleepClock(boot func() time.Duration) func() time.Duration {
	began := time.Now()
	first := boot()
	var mu sync.Mutex
	var slept time.Duration
	return func() time.Duration {
		mu.Lock()
		defer mu.Unlock()
		passed := boot() - first
		slept = max(slept, (passed - time.Since(began)).Truncate(time.Millisecond))
		return slept
	}
}

// SleepSteps returns a function that tells how far a SleepClock has advanced since the function's last call.
// The function is not safe for concurrent use.
func SleepSteps(clock func() time.Duration) func() time.Duration {
	seen := clock()
	return func() time.Duration {
		before := seen
		seen = clock()
		return seen - before
	}
}
