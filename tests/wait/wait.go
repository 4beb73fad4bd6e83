// Package wait lets tests wait for a condition. It is not an internal package only because tests throughout the
// repository import it.
//
// For, Until, Receive and Read wait for up to two minutes. That limit only detects hangs, so that a busy or stalled host
// does not fail a test. Use Within to check a time limit that the manual promises. Tests in virtual time have
// exact bounds, and use InVirtualTime or their fixture's helpers.
//
// Except for Read and CloseIfHung, the functions end the test with Fatalf, so only the test's goroutine may call them.
package wait

import (
	"errors"
	"testing"
	"time"
)

// Limit is the time after which a test is considered hung. Use it for read deadlines and context timeouts too.
const Limit = 2 * time.Minute

// The polling interval is a tenth of the time waited so far, within these bounds. Quick changes are detected
// promptly, and long waits use little CPU.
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

// Until is like For, but takes a boolean condition.
func Until(tb testing.TB, what string, holds func() bool) {
	tb.Helper()
	For(tb, what, func() error {
		if !holds() {
			return errors.New("it does not hold")
		}
		return nil
	})
}

// Within is like For, but takes a custom limit, either to assert a deadline or to allow for a slow fixture. It
// does not interrupt a call to check that exceeds the limit.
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

// Every wraps check so that it runs at most once per interval, sleeping as needed. Use it for a check that starts
// a program, or that compares with its previous result. The first call does not sleep.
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
