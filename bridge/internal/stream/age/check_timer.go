package age

import "time"

// checkTimer runs the checks of a Source, one at a time. However often checks are scheduled, it has at most one
// goroutine. The zero value is ready for use. Clock.mu guards it.
type checkTimer struct {
	timer       *time.Timer // nil unless a check is pending or running
	isCancelled bool        // the result of the running check is outdated
	hasNext     bool        // another check follows the running one, after nextDelay
	nextDelay   time.Duration
}

// schedule replaces the pending check with a call of check after a delay. check must call finish.
func (t *checkTimer) schedule(delay time.Duration, check func()) {
	t.cancel()
	if t.timer == nil {
		t.timer = time.AfterFunc(delay, check)
		return
	}

	t.hasNext = true
	t.nextDelay = delay
}

// cancel stops the pending check. If that is already running, its finish returns false.
func (t *checkTimer) cancel() {
	t.hasNext = false
	if t.timer == nil || t.timer.Stop() {
		t.timer = nil
		return
	}
	t.isCancelled = true
}

// finish ends the running check, and reports whether its result is still valid.
func (t *checkTimer) finish(check func()) (isValid bool) {
	ended := *t
	*t = checkTimer{}
	if ended.hasNext {
		t.schedule(ended.nextDelay, check)
	}
	return !ended.isCancelled
}
