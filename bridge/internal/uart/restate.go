package uart

import (
	"math"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
)

// An owner applies the line settings in OPEN only if the device has no other writer. So a use that has
// set the line last also restates it by a control. When the owner of a shared device restarts, the
// device then gets the settings of the last setter, whichever consumer comes back first.

// sessionStart is what a session begins with.
type sessionStart struct {
	line     line.Settings
	unopened bool
	restates line.ModemLines
	// isResuming: an OPEN that resumes the session has no answer yet. missesOpen: the program has
	// opened the port since that OPEN, so a new session in its place must raise the outputs.
	isResuming, openedDuringResume bool
}

// pendingControls is a set of wishes that the owner must be told again. The lowest bit goes first.
type pendingControls uint8

const (
	pendingLine pendingControls = 1 << iota
	pendingOpen
	pendingClose
	pendingOutputs
	pendingBreak
)

func (d *pendingControls) set(control pendingControls, isPending bool) {
	*d &^= control
	if isPending {
		*d |= control
	}
}

// NewSession notes that the session has ended, and prepares the next. Offsets begin at 0 again.
func (s *State) NewSession() {
	s.applyAcked(math.MaxUint64) // the wishes count, whether or not they have arrived
	w := s.ackedSignals
	missesOpen := s.start.openedDuringResume && s.ackedSignals.phase == phaseOpened
	s.start = sessionStart{line: s.line, unopened: w.isLowered() || missesOpen}
	s.device.awayReason = ""
	s.device.missedOutputs = false
	s.pending.set(pendingLine, !s.line.IsZero() && !s.isOverridden)
	s.pending.set(pendingOpen, missesOpen)
	s.pending.set(pendingClose, w.phase == phaseClosed && s.device.mayMoveOutputs())
	s.pending.set(pendingOutputs, w.driven != 0 && s.device.mayMoveOutputs())
	s.pending.set(pendingBreak, w.breaking)
	if s.pending&pendingOutputs != 0 {
		s.start.restates = w.driven
	}
}

// Defer notes a program's line settings or signals while there is no session, instead of Sent. The next session
// begins with them. No control of Due may have been sent since NewSession.
func (s *State) Defer(c session.Control) {
	s.Sent(c, 0, 0)
	s.device.line = s.lineAfter(s.device.line, c)
	missesOpen := c.AtOpen || s.pending&pendingOpen != 0 // an OPEN with Unopened may be in flight
	s.NewSession()
	s.pending.set(pendingOpen, missesOpen && s.ackedSignals.phase == phaseOpened)
}

// Describe fills in the fields of an OPEN that are about the UART. Resume must be set before.
func (s *State) Describe(o *session.Open) {
	begin := s.start
	if o.Resume { // these count only if the owner has lost the session and begins a new one
		w := s.wanted()
		begin = sessionStart{line: s.line, unopened: w.isLowered()}
		if s.device.mayMoveOutputs() {
			begin.restates = w.driven
		}
		s.start.isResuming = true
		s.start.openedDuringResume = false
	}
	o.Line = begin.line.String()
	o.Frameless = s.config.Frameless
	o.Unopened = begin.unopened
	o.Restates = uint64(begin.restates)
}

// Accepted notes the owner's answer to OPEN. If that refuses to resume, call NewSession first.
func (s *State) Accepted(a session.Accept, acked uint64) {
	s.applyAcked(acked)
	s.start.isResuming = false
	s.start.openedDuringResume = false
	isFirst := !s.device.isAccepted && !a.Resumed
	s.device.accepted(a)
	now, _ := line.Parse(a.Line) // zero if it is empty
	hasLine := s.noteLine(now, s.line)
	// A frameless program that opens a shared device may find the frame of another consumer.
	if hasLine && (!isFirst || s.line.WithFrameOf(now) == s.line) {
		s.pending &^= pendingLine
	}
	if a.Resumed {
		return
	}
	if s.pending&pendingLine == 0 && s.unackedLineEnd() == 0 {
		s.isOverridden = !hasLine
	}
	if s.device.knowsRaisedByOpen {
		s.lowerForOlderOwner()
	}
}

// lowerForOlderOwner undoes the start of a session at an owner that does not know Open.Unopened.
func (s *State) lowerForOlderOwner() {
	if !s.device.followsOpen && s.device.mayMoveOutputs() && s.wanted().phase == phaseUnopened {
		s.pending |= pendingClose
	}
}

// IsDue reports whether Due has a control.
func (s *State) IsDue() bool { return s.pending != 0 }

// Due returns the next control that restates a wish, if IsDue.
func (s *State) Due() session.Control {
	switch s.pending & -s.pending {
	case pendingLine:
		return SetLine(s.line)
	case pendingOpen:
		c := Opened()
		if !s.device.followsOpen {
			c.Mask, c.Bits = uint64(s.device.raisedByOpen), uint64(s.device.raisedByOpen)
		}
		return c
	case pendingClose:
		return Closed()
	case pendingOutputs:
		w := s.wanted()
		return Drive(w.driven, w.levels)
	}
	if !s.wanted().breaking { // the device has refused it meanwhile
		return EndBreak()
	}
	return BeginBreak()
}

// Restated notes that the control of Due was sent, and ends at offset end.
func (s *State) Restated(end uint64) {
	s.unacked = append(s.unacked, &Request{Control: s.Due(), End: end, restated: true})
	s.pending &= s.pending - 1
}
