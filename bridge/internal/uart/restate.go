package uart

import (
	"math"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
)

// An owner applies the line settings in OPEN only if the device has no other writer. So a use that has
// set the line last also restates it by a control. When the owner of a shared device restarts, the
// device then gets the settings of the last setter, whichever consumer comes back first.

// start is what a session begins with.
type start struct {
	line     line.Settings
	unopened bool
	restates line.ModemLines
	// isResuming: an OPEN that resumes the session has no answer yet. missesOpen: the program has
	// opened the port since that OPEN, so a new session in its place must raise the outputs.
	isResuming, missesOpen bool
}

// debt is a set of wishes that the owner must be told again. The lowest bit goes first.
type debt uint8

const (
	owesLine debt = 1 << iota
	owesOpen
	owesClose
	owesOutputs
	owesBreak
)

func (d *debt) set(what debt, is bool) {
	*d &^= what
	if is {
		*d |= what
	}
}

// NewSession notes that the session has ended, and prepares the next. Offsets begin at 0 again.
func (s *State) NewSession() {
	s.settle(math.MaxUint64) // the wishes count, whether or not they have arrived
	w, missesOpen := s.settled, s.start.missesOpen && s.settled.phase == phaseOpened
	s.start = start{line: s.line, unopened: w.isLowered() || missesOpen}
	s.device.away, s.device.missedOutputs = "", false
	s.owed.set(owesLine, !s.line.IsZero() && !s.displaced)
	s.owed.set(owesOpen, missesOpen)
	s.owed.set(owesClose, w.phase == phaseClosed && s.device.mayMoveOutputs())
	s.owed.set(owesOutputs, w.driven != 0 && s.device.mayMoveOutputs())
	s.owed.set(owesBreak, w.breaking)
	if s.owed&owesOutputs != 0 {
		s.start.restates = w.driven
	}
}

// Defer notes a program's line settings or signals while there is no session, instead of Sent. The next session
// begins with them. No control of Due may have been sent since NewSession.
func (s *State) Defer(c session.Control) {
	s.Sent(c, 0, 0)
	s.device.line = s.lineAfter(s.device.line, c)
	missesOpen := c.AtOpen || s.owed&owesOpen != 0 // an OPEN with Unopened may be in flight
	s.NewSession()
	s.owed.set(owesOpen, missesOpen && s.settled.phase == phaseOpened)
}

// Describe fills in the fields of an OPEN that are about the UART. Resume must be set before.
func (s *State) Describe(o *session.Open) {
	begin := s.start
	if o.Resume { // these count only if the owner has lost the session and begins a new one
		w := s.wanted()
		begin = start{line: s.line, unopened: w.isLowered()}
		if s.device.mayMoveOutputs() {
			begin.restates = w.driven
		}
		s.start.isResuming, s.start.missesOpen = true, false
	}
	o.Line, o.Frameless = begin.line.String(), s.config.Frameless
	o.Unopened, o.Restates = begin.unopened, uint64(begin.restates)
}

// Accepted notes the owner's answer to OPEN. If that refuses to resume, call NewSession first.
func (s *State) Accepted(a session.Accept, acked uint64) {
	s.settle(acked)
	s.start.isResuming, s.start.missesOpen = false, false
	isFirst := !s.device.isAnswered && !a.Resumed
	s.device.accepted(a)
	now, _ := line.Parse(a.Line) // zero if it is empty
	hasLine := s.noteLine(now, s.line)
	// A frameless program that opens a shared device may find the frame of another consumer.
	if hasLine && (!isFirst || s.line.WithFrameOf(now) == s.line) {
		s.owed &^= owesLine
	}
	if a.Resumed {
		return
	}
	if s.owed&owesLine == 0 && s.lineEnd() == 0 {
		s.displaced = !hasLine
	}
	if s.device.hasRaises {
		s.lowerForOlderOwner()
	}
}

// lowerForOlderOwner undoes the start of a session at an owner that does not know Open.Unopened.
func (s *State) lowerForOlderOwner() {
	if !s.device.followsOpen && s.device.mayMoveOutputs() && s.wanted().phase == phaseUnopened {
		s.owed |= owesClose
	}
}

// IsDue reports whether Due has a control.
func (s *State) IsDue() bool { return s.owed != 0 }

// Due returns the next control that restates a wish, if IsDue.
func (s *State) Due() session.Control {
	switch s.owed & -s.owed {
	case owesLine:
		return SetLine(s.line)
	case owesOpen:
		c := Opened()
		if !s.device.followsOpen {
			c.Mask, c.Bits = uint64(s.device.raises), uint64(s.device.raises)
		}
		return c
	case owesClose:
		return Closed()
	case owesOutputs:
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
	s.pending = append(s.pending, &Request{Control: s.Due(), End: end, restated: true})
	s.owed &= s.owed - 1
}
