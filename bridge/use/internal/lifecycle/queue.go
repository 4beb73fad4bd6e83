package lifecycle

import "github.com/serialspan/serialspan/bridge/session"

// queue is the state of a waiter that is waiting for its first session. Every attempt uses the same session ID, which
// lets the owner keep the waiter's place in the queue.
type queue struct {
	hasWaited bool // at least one attempt found the device in use
	wasInUse  bool // the device was in use, and there has been no outage since
}

// attemptEnded returns Decision.IsQueued and Decision.Yields.
//
// A restarted owner grants the first OPEN, even if the device's user has not finished. So at the first sign
// of a restart the waiter yields for a hold time. By then that user has reconnected or given up.
func (q *queue) attemptEnded(e Ended) (isQueued, yields bool) {
	if e.isClosedWith(session.CodeBusy, session.CodeOccupied, session.CodeFull) {
		q.hasWaited = true
		q.wasInUse = true
		return true, false
	}
	mayHaveRestarted := q.wasInUse && !e.isClosedWith(session.CodeGone)
	if mayHaveRestarted {
		q.wasInUse = false
	}
	return false, mayHaveRestarted
}
