// Package wait lets the tests of this repository wait for a state in real time. It is outside of an
// internal folder only because the tests of every tree import it.
//
// For, Until and Receive wait for up to two minutes. That limit only detects a hang, so a busy or
// stalled host does not fail a test. Within is for a time that the manual promises. A test in virtual time
// has exact bounds, and waits with InVirtualTime or with the helpers of its own world.
//
// All functions end the test with Fatalf, so only the test's goroutine may call them.
package wait

import (
	"errors"
	"testing"
	"time"
)

// Limit is the time after which a test counts as hung. It also suits the deadline of a read or a context.
const Limit = 2 * time.Minute

// The pause between two checks is a tenth of the time waited so far, within these bounds. So a quick
// change is seen at once, and a long wait costs little.
const (
	shortestPause = 500 * time.Microsecond
	longestPause  = 25 * time.Millisecond
)

// For calls check until it returns nil, and returns how long that took. After Limit the test fails
// with the last error.
func For(tb testing.TB, what string, check func() error) time.Duration {
	tb.Helper()
	return Within(tb, what, Limit, check)
}

// Until is For with a condition that has no error to show.
func Until(tb testing.TB, what string, holds func() bool) {
	tb.Helper()
	For(tb, what, func() error {
		if !holds() {
			return errors.New("it does not hold")
		}
		return nil
	})
}

// Within is For with a limit that the test asserts, or with a longer one for a slow world. A single call of
// check may outlast the limit.
func Within(tb testing.TB, what string, limit time.Duration, check func() error) time.Duration {
	tb.Helper()
	start := time.Now()
	for {
		err := check()
		took := time.Since(start)
		if err == nil {
			return took
		}
		if took > limit {
			tb.Fatalf("wait for %s: not within %v: %v", what, limit, err)
		}
		time.Sleep(min(max(took/10, shortestPause), longestPause))
	}
}

// Every returns a check that runs the given one once in each interval, and sleeps in between. It is for a
// check that starts a program, or that compares with its previous call. The first call does not sleep.
func Every(interval time.Duration, check func() error) func() error {
	var next time.Time
	return func() error {
		time.Sleep(time.Until(next))
		next = time.Now().Add(interval)
		return check()
	}
}

// Receive returns the next value of a channel, or the zero value if the channel is closed. After Limit
// the test fails.
func Receive[T any](tb testing.TB, what string, from <-chan T) (value T) {
	tb.Helper()
	select {
	case value = <-from:
	case <-time.After(Limit):
		tb.Fatalf("wait for %s: not within %v", what, Limit)
	}
	return value
}
