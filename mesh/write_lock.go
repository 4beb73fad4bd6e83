package mesh

import (
	"sync"
	"time"

	"github.com/serialspan/serialspan/mesh/problem"
)

// stuckAfter is how long a write may take before it is reported.
const stuckAfter = 20 * time.Second

// WriteLock is a mutex that is held across a write to the state directory, and notices when that write is stuck.
// A disk can stall for minutes, so readers must never take it. The zero value is unlocked.
type WriteLock struct {
	writing sync.Mutex

	mu     sync.Mutex // guards the fields below
	isHeld bool
	since  time.Time
}

// Lock waits for the current write, and begins the next one.
func (l *WriteLock) Lock() {
	l.writing.Lock()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isHeld = true
	l.since = time.Now()
}

// Unlock ends a write.
func (l *WriteLock) Unlock() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isHeld = false
	l.writing.Unlock()
}

// Diagnose returns a problem if the current write began at least 20 seconds ago. It never waits for that write.
// The problems of all locks have the same subject, so a stalled disk is shown once.
func (l *WriteLock) Diagnose() []problem.Problem {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.isHeld || time.Since(l.since) < stuckAfter {
		return nil
	}
	return []problem.Problem{{
		Code: problem.StateNotWritten, Object: "state directory", Subject: "disk", Since: l.since,
		Cause: "a write has been stuck for at least " + stuckAfter.String() + ", so recent changes are not saved, " +
			"and changes to the configuration, including access, may not be in effect yet",
		Next: "check the kernel log for disk errors, and repair or replace the disk",
	}}
}
