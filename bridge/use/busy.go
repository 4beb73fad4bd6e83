package use

import (
	"errors"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// busyWait is the state of Options.OnBusy. Every attempt has the same session ID, by which the owner keeps
// its place in the queue. Only the goroutine of the use calls its methods.
type busyWait struct {
	reason string // the last one that was reported
	isHeld bool   // the device was in use, and there has been no outage since
}

// observe reports whether an attempt has found the device in use, and the use is to wait for it.
func (w *busyWait) observe(err error, onBusy func(string)) bool {
	closed, ok := errors.AsType[*session.CloseError](err)
	isInUse := ok && (closed.Code == session.CodeBusy || closed.Code == session.CodeOccupied || closed.Code == session.CodeFull)
	if onBusy == nil || !isInUse {
		return false
	}
	if reason := strings.TrimSuffix(closed.Code.Error()+": "+closed.Text, ": "); reason != w.reason {
		w.reason = reason
		onBusy(reason)
	}
	w.isHeld = true
	return true
}

// beginsOutage reports whether err, which does not say that the device is in use, is the first sign that the
// owner may have restarted. It would then grant the first OPEN, although the device's user has not finished.
func (w *busyWait) beginsOutage(err error) bool {
	if !w.isHeld || errors.Is(err, session.CodeGone) {
		return false
	}
	w.isHeld = false
	return true
}

// hasBegun reports whether the use has had to wait. From then on it retries other failures for the hold
// time, because a board disappears briefly when its current user resets it.
func (w *busyWait) hasBegun() bool { return w.reason != "" }

// keepsFailure reports whether an attempt that timed out after limit was too short to replace the previous
// failure. With "busy: wait", the owner of a device in use delays its response for most of an attempt.
func keepsFailure(previous error, limit time.Duration) bool {
	mayBeQueued := errors.Is(previous, session.CodeBusy) || errors.Is(previous, session.CodeKicked)
	return mayBeQueued || previous != nil && limit < shortestAttempt
}
