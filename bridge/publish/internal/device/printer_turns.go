package device

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
)

// By default, programs take turns at a printer: the next one gets it once the holder has paused for session.TurnPause.
// Other devices go to the newest program at once, because a command such as "unlock" must not wait.

// takesTurns reports whether programs take turns at the device.
func (s *Spec) takesTurns() bool {
	return s.isPrinter() && s.Rule.Busy == profile.BusyKick && !s.IsBusySet
}

// mustAwaitTurn reports whether an OPEN would take the device, but has to wait if the holder is at work. A scheduler
// has already decided for a claim.
func (s *Spec) mustAwaitTurn(open session.Open) bool {
	return s.takesTurns() && open.Take == session.TakeNormal && open.Claim == ""
}

// longestCommand is how long after a program's last write a printer's output still counts as part of its turn.
const longestCommand = 10 * time.Minute

// longestMachineWait is how long a command for a 3D printer or a CNC machine waits for its turn.
const longestMachineWait = 15 * time.Second

// printerTraffic describes a lease's traffic with a printer. Its times are nanoseconds since the lease began.
type printerTraffic struct {
	wroteAt, trafficAt atomic.Int64
	// isConversation is true once the printer has responded with lines of text, as a 3D printer or CNC machine does.
	isConversation atomic.Bool
}

// notePrinterWrite records that the writer has sent bytes to the device.
func (w *writer) notePrinterWrite() {
	if traffic := &w.lease.program.printer; w.spec().isPrinter() {
		now := int64(time.Since(w.lease.began))
		traffic.wroteAt.Store(now)
		traffic.trafficAt.Store(now)
	}
}

// notePrinterResponse records bytes from the device.
func (w *writer) notePrinterResponse(p []byte) {
	if !w.spec().isPrinter() || w.lease.program.wroteUntil.Load() == 0 {
		return
	}

	traffic, now := &w.lease.program.printer, time.Since(w.lease.began)
	if now-time.Duration(traffic.wroteAt.Load()) < longestCommand {
		traffic.trafficAt.Store(int64(now))
	}
	if slices.Contains(p, '\n') {
		traffic.isConversation.Store(true)
	}
}

// isAtWork reports whether l's program is in the middle of its turn. That includes a program that has only just opened the
// printer, and one whose bytes wait for paper. A port that merely returns after a takeover has not begun a turn.
func (l *lease) isAtWork() bool {
	pause := time.Since(l.began) - time.Duration(l.program.printer.trafficAt.Load())
	hasBegun := !l.wasPolite || l.program.wroteUntil.Load() > 0
	return (hasBegun && pause < session.TurnPause) || l.link.Waiting() > 0
}

// busyError returns the refusal for an OPEN that does not get the device from holder. A receipt may wait for the hold
// time. A command for a machine must not be executed minutes later, at the end of a print.
func (a *arbiter) busyError(holder *lease) *session.CloseError {
	why := &session.CloseError{Code: session.CodeBusy, Text: heldBy + a.config.NameOf(holder.peer) + holder.usedBy()}
	if spec := a.spec(); spec.takesTurns() && !holder.claimed {
		wait := spec.Rule.Hold
		if holder.program.printer.isConversation.Load() {
			wait = min(wait, longestMachineWait)
		}
		why.TurnMillis = uint64(wait.Milliseconds())
	}
	return why
}
