package use

import (
	"errors"
	"math"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use/internal/lifecycle"
)

// printerWatch finds out from an ACCEPT whether the printer that the program drives may have lost power while the use
// had no stream. During a stream, the owner reports that. It is safe for concurrent use.
type printerWatch struct {
	use *Use

	// Use.mu guards these fields.
	heardAt    time.Time // when the owner's last frame was read, perhaps by an earlier process; zero during a stream
	wasStopped bool      // see lifecycle.PrinterGap.WasStopped
}

// streamEnded records the end of a stream.
func (w *printerWatch) streamEnded(lastFrameAt time.Time, err error) {
	w.use.mu.Lock()
	defer w.use.mu.Unlock()
	w.heardAt = lastFrameAt
	w.wasStopped = errors.Is(err, session.CodeShuttingDown) || w.use.isStopping.Load()
}

// declines reports whether the use must decline the session, and hang its program up. silence is
// lifecycle.Offered.Silence, and sentAt is when the OPEN was sent.
func (w *printerWatch) declines(accept session.Accept, silence time.Duration, sentAt time.Time) bool {
	u := w.use
	isDriven := u.follower.Printer.IsDriven() && !u.Exit.HasProgramClosed() // Exit decides for a closed program
	u.mu.Lock()
	defer u.mu.Unlock()

	if !w.heardAt.IsZero() {
		silence = max(silence, time.Since(w.heardAt))
	}
	gap := lifecycle.PrinterGap{Length: silence - time.Since(sentAt), Resumed: accept.Resumed, WasStopped: w.wasStopped}
	gap.Present = time.Duration(min(accept.PresentMillis, math.MaxUint32)) * time.Millisecond
	if accept.Clock != nil {
		gap.Uptime = time.Duration(accept.Clock.Millis) * time.Millisecond
	}
	if isDriven && gap.MayHaveLostPower() {
		return true
	}

	w.heardAt = time.Time{}
	w.wasStopped = false
	return false
}

// saveLocked adds the state to past. age is that of the saved session. Use.mu is held.
func (w *printerWatch) saveLocked(past *SavedPast, age time.Duration) {
	if !w.heardAt.IsZero() {
		age -= time.Since(w.heardAt)
	}
	past.HeardAt = &age
	past.WasStopped = w.wasStopped || w.heardAt.IsZero()
}

// restore is the reverse of saveLocked. Call it before the use starts.
func (w *printerWatch) restore(past SavedPast, age time.Duration) {
	if past.HeardAt != nil {
		w.heardAt = time.Now().Add(*past.HeardAt - age)
	}
	w.wasStopped = past.WasStopped
}
