package ptyport

import (
	"time"

	"github.com/serialspan/serialspan/bridge/internal/dialogue"
	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
)

// reopenWatch finds the close of a program that has timed out in an outage and reopened its PTY at once. The kernel
// does not report such a close, so the program would read the response that it has given up. Only reader.read uses it.
type reopenWatch struct {
	wroteAt time.Time // when the program last wrote; zero after a close
	event   pty.Event // the latest event, which has the PTY's settings
}

// missedInputs returns the close and the open that have preceded in, or nil. The evidence for a close can be wrong if
// several programs share the PTY. So it only counts while an outage delays a response, and lowers no modem line.
func (r *reader) missedInputs(in input) (missed []input) {
	w := &r.reopen
	isOrdinary := !in.isOpen() && !in.isClose()
	if isOrdinary && !w.wroteAt.IsZero() && dialogue.WaitedForResponse(in.written.ReadAt().Sub(w.wroteAt)) {
		hasWaited := dialogue.WaitedForResponse(r.master.LastClose().Sub(w.wroteAt))
		if hasWaited && (r.backlog.isQueueing() || (r.use != nil && r.use.AwaitsDelayedResponse())) {
			closed := input{event: w.event, written: in.written, isInferred: true}
			closed.event.What = pty.Closed
			closed.event.HangUpOnClose = false
			opened := input{event: w.event, written: in.written}
			opened.event.What = pty.Opened
			missed = []input{closed, opened}
		}
	}

	if !isOrdinary || missed != nil {
		w.wroteAt = time.Time{}
	}
	if len(in.data) > 0 {
		w.wroteAt = in.written.ReadAt()
	}
	if in.event.What != 0 {
		w.event = in.event
	}
	return missed
}
