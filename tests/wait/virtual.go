package wait

import (
	"testing"
	"time"
)

// InVirtualTime waits in a synctest bubble until a condition holds, and fails the test after limit. The
// pause between two checks is 2 % of the time waited so far, and at least a millisecond. The last check is
// exactly at the limit.
//
// Use it for a wait of seconds or minutes. Network.WaitFor in mesh/meshtest checks every millisecond, which
// then costs more than the simulation. Use that one to measure a time, or to catch a state that does not last.
func InVirtualTime(tb testing.TB, limit time.Duration, what string, holds func() bool) {
	tb.Helper()
	start := time.Now()
	for !holds() {
		waited := time.Since(start)
		if waited >= limit {
			tb.Fatalf("wait for %s: not within %v", what, limit)
		}
		pause := max(waited/50, time.Millisecond)
		time.Sleep(min(pause, limit-waited))
	}
}
