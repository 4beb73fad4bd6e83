package standstill

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSleepClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		booted := time.Now().Add(-time.Hour)
		var slept, delay time.Duration
		step := SleepSteps(sleepClock(func() time.Duration {
			time.Sleep(delay)
			defer time.Sleep(delay)
			return time.Since(booted) + slept
		}))
		for _, next := range []struct{ sleep, delay time.Duration }{{}, {0, time.Second}, {time.Minute, 0}, {0, time.Second}, {}, {time.Second, 0}} {
			time.Sleep(time.Minute)
			slept, delay = slept+next.sleep, next.delay
			if got := step(); got != next.sleep {
				t.Errorf("%+v: measured %v of sleep, want %v", next, got, next.sleep)
			}
		}
	})
}

func TestSleepClockIsOffInVirtualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := SleepClock()
		for began := bootTime(); began != 0 && bootTime() < began+5*time.Millisecond; { // only real time passes
		}
		if slept := clock(); slept != 0 {
			t.Errorf("measured %v of sleep, want 0", slept)
		}
	})
}
