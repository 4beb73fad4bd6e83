package use

import (
	"context"

	"github.com/serialspan/serialspan/bridge/internal/incident"
)

// longWait keeps a program connected after its hold time has expired without a hang-up, until a session begins.
//
// Nothing is queued in the link during a long wait, because the next session could deliver it arbitrarily late. The
// program's bytes are discarded, and its UART settings are only remembered for that session.
type longWait struct {
	use       *Use
	wasActive bool // the previous process was in a long wait, whether or not this use continues it

	// Use.mu guards these fields.
	isActive  bool
	discarded uint64 // number of bytes that the program has written during the wait
}

type longWaitKey struct{}

// IsLongWait reports whether ctx belongs to an attempt during a long wait. Such attempts may continue for months, so
// Config.Resolve and Config.Dial should limit their traffic where that matters.
func IsLongWait(ctx context.Context) bool { return ctx.Value(longWaitKey{}) != nil }

// startOver ends the session if there is one, drops all queued bytes, and begins a long wait.
func (w *longWait) startOver() {
	u := w.use
	u.follower.BeginLongWait()
	u.mu.Lock()
	isFirst := !w.isActive
	w.isActive = true
	u.mu.Unlock()
	u.close(holdExpired, newID())
	if isFirst {
		u.log.Info("hold time expired; the application stays connected, and its writes are discarded until the device is back", "err", errHoldExpired)
	}
	u.notifyChange()
	u.observers.statusChanged()
}

// isOn reports whether the use discards what the program sends.
func (w *longWait) isOn() bool {
	w.use.mu.Lock()
	defer w.use.mu.Unlock()
	return w.isActive
}

// discard reports whether the use is in a long wait. If so, it counts n bytes from the program as lost. All bytes
// that are discarded in one wait count as a single gap.
func (w *longWait) discard(n int) bool {
	u := w.use
	u.mu.Lock()
	isWaiting := w.isActive
	if isWaiting {
		if w.discarded == 0 {
			u.counters.countLoss(uint64(n))
		} else {
			u.counters.extendLoss(uint64(n))
		}
		w.discarded += uint64(n)
	}
	u.mu.Unlock()
	if isWaiting {
		u.observers.bytesLost(uint64(n))
	}
	return isWaiting
}

// reportDiscardedLocked reports the bytes that were discarded so far as a gap. Use.mu is held.
func (w *longWait) reportDiscardedLocked() {
	if n := w.discarded; n > 0 {
		w.use.Report(incident.Lost(incident.ToDevice, n, "they were written after the hold time had expired"))
		w.discarded = 0
	}
}

// endLocked ends the long wait when a session begins, so that the use sends again. Use.mu is held.
func (w *longWait) endLocked() {
	w.reportDiscardedLocked()
	w.isActive = false
}
