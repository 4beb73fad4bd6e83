package main

import (
	"context"
	"errors"
	"os"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestPausesAlternateAndEndWithSIGCONT(t *testing.T) {
	const length = 2500 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var signals []os.Signal
		var gaps []time.Duration // the time before each signal
		last := time.Now()

		pauseRepeatedly(ctx, length, func(s os.Signal) {
			signals, gaps = append(signals, s), append(gaps, time.Since(last))
			last = time.Now()
			if len(signals) == 199 {
				cancel() // during a pause
			}
		})

		if want := slices.Repeat([]os.Signal{syscall.SIGSTOP, syscall.SIGCONT}, 100); !slices.Equal(signals, want) {
			t.Fatalf("signals = %v, want SIGSTOP and SIGCONT 100 times", signals)
		}
		if gaps[0] >= shortestBound || gaps[199] != 0 {
			t.Errorf("the first pause began after %v and the cancelled one lasted %v, want under %v and 0s", gaps[0], gaps[199], shortestBound)
		}
		for i := 0; i < 198; i += 2 {
			if gaps[i] > calmTime || gaps[i+1] != length {
				t.Errorf("ran for %v and paused for %v, want at most %v and %v", gaps[i], gaps[i+1], calmTime, length)
			}
		}
		if last := gaps[200-2*calmEvery:]; !slices.Contains(last, calmTime) {
			t.Errorf("the last runs and pauses took %v, want a run of %v, in which a hold time can expire", last, calmTime)
		}
	})
}

func TestPausedProgramKeepsItsResult(t *testing.T) {
	for program, want := range map[string]error{"true": nil, "false": errFailed} {
		if err := runWithPauses(t.Context(), time.Millisecond, []string{program}); !errors.Is(err, want) {
			t.Errorf("running %s returned %v, want %v", program, err, want)
		}
	}
}

func TestPausedTestsAreNotCached(t *testing.T) {
	g := &gate{program: "/my cache/gate", pause: time.Second}
	args := g.plainTests().args
	if !slices.Contains(args, "-exec='/my cache/gate' '-pause=1s' 'exec'") || !slices.Contains(args, "-count=1") {
		t.Errorf("make test PAUSE=1s runs %q, want -exec with the gate, and -count=1", args)
	}
}
