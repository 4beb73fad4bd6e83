package uart

import (
	"slices"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
)

// Config says how a State begins. The zero value works.
type Config struct {
	Line line.Settings // wanted at the start; zero: the device keeps its own
	// SetsLine applies Line also if other consumers share the device.
	SetsLine bool
	// Frameless: the owner ignores data bits and parity of the wanted settings.
	Frameless bool
	// ReadOnly: the program changes nothing.
	ReadOnly bool
	// Unopened: the outputs stay off until the control Opened.
	Unopened bool
	// Driven are outputs that the program has set before, and On those of them that are on.
	Driven, On line.ModemLines
}

// Request is a control on its way to the owner.
type Request struct {
	Control session.Control
	// End is the offset after the control in its session; 0: it was not sent.
	End uint64
	// Err is why the control was not carried out. It is final when the owner has acknowledged End.
	Err error

	restated bool // the State has made it, from wishes that it has already
}

// State is the UART of one use, over all its sessions. It is not safe for concurrent use.
//
// The caller sends each control that Due returns before anything else. It passes a program's control
// through Prepare, and reports each sent one by Sent or Restated, in the order of the session. An
// argument named acked is the offset before which the owner has acknowledged everything.
type State struct {
	config Config

	// What the program wants.
	line         line.Settings // the latest
	isOverridden bool          // the device has other settings than line, so a new session does not insist on it
	ackedSignals signals       // without the controls in pending
	unacked      []*Request    // line settings and signals that the owner has not acknowledged, the oldest first

	device  device
	start   sessionStart    // of the present session
	pending pendingControls // controls that Due returns

	lineErr, signalErr error // why the latest wish of each kind is not in force
}

// NewState returns the State of a use before its first session.
func NewState(c Config) *State {
	s := &State{config: c, isOverridden: !c.SetsLine}
	if !c.ReadOnly {
		s.line = c.Line
		s.ackedSignals = signals{driven: c.Driven, levels: c.On & c.Driven}
		if c.Unopened {
			s.ackedSignals.phase = phaseUnopened
		}
	}
	s.NewSession()
	return s
}

// Prepare returns the control to send for a program's control c. Its Kind is 0 if there is nothing
// to send. The error is line.ErrNoSignals, for outputs of a device that has none.
func (s *State) Prepare(c session.Control) (session.Control, error) {
	switch {
	case s.config.ReadOnly && isDrain(c), isDrain(c) && !s.device.hasSignals():
		return session.Control{Kind: session.KindMark}, nil
	case s.config.ReadOnly && (c.Kind == session.KindLine || isSignal(c)):
		return session.Control{}, nil
	case c.Kind != session.KindModem:
	case !s.device.hasSignals() && (c.AtOpen || c.AtClose):
		return session.Control{}, nil
	case !s.device.hasSignals():
		s.signalErr = line.ErrNoSignals
		return session.Control{}, s.signalErr
	case c.AtOpen:
		return s.opened(), nil
	}
	return c, nil
}

// opened returns the control for an open. For an older owner it names the outputs.
func (s *State) opened() session.Control {
	c := Opened()
	w := s.wanted()
	if !s.device.followsOpen {
		mask := s.device.raisedByOpen
		if !w.isLowered() {
			mask &= w.driven &^ w.levels
		}
		c.Mask, c.Bits = uint64(mask), uint64(mask)
	}
	return c
}

// Sent notes a program's control, whose place in the session ends at offset end. With end 0 the State
// only notes the outputs that c sets.
func (s *State) Sent(c session.Control, end, acked uint64) *Request {
	r := &Request{Control: c, End: end}
	switch {
	case c.Kind == session.KindLine:
		if wanted, err := line.Parse(c.Line); err == nil {
			s.line = wanted
			s.isOverridden = false
		}
		s.lineErr = nil
	case !isSignal(c):
		return r
	case c.AtOpen:
		s.start.openedDuringResume = s.start.isResuming
	case !c.AtClose && !isDrain(c):
		s.signalErr = nil
	}
	s.applyAcked(acked)
	if end == 0 {
		s.ackedSignals = s.ackedSignals.after(c, s.device.raisedByOpen)
	} else {
		s.unacked = append(s.unacked, r)
	}
	return r
}

// HasPending reports whether c has the latest line settings, and these are not acknowledged yet.
func (s *State) HasPending(c session.Control, acked uint64) bool {
	return c == SetLine(s.line) && s.unackedLineEnd() > acked
}

// unackedLineEnd returns the end of the latest pending line settings; 0: there are none.
func (s *State) unackedLineEnd() uint64 {
	for _, r := range slices.Backward(s.unacked) {
		if r.Control.Kind == session.KindLine {
			return r.End
		}
	}
	return 0
}

// applyAcked takes the acknowledged controls as carried out.
func (s *State) applyAcked(acked uint64) {
	n := 0
	for ; n < len(s.unacked) && s.unacked[n].End <= acked; n++ {
		r := s.unacked[n]
		s.device.line = s.lineAfter(s.device.line, r.Control)
		if !r.restated {
			s.ackedSignals = s.ackedSignals.after(r.Control, s.device.raisedByOpen)
		}
	}
	s.unacked = slices.Delete(s.unacked, 0, n)
}

// wanted returns the signals after all pending controls.
func (s *State) wanted() signals {
	w := s.ackedSignals
	for _, r := range s.unacked {
		if !r.restated {
			w = w.after(r.Control, s.device.raisedByOpen)
		}
	}
	return w
}

// inForce returns the device's line settings after all pending controls.
func (s *State) inForce() line.Settings {
	now := s.device.line
	for _, r := range s.unacked {
		now = s.lineAfter(now, r.Control)
	}
	return now
}

// lineAfter returns the settings of a device that has now, after it has carried out c.
func (s *State) lineAfter(now line.Settings, c session.Control) line.Settings {
	if c.Kind != session.KindLine {
		return now
	}
	wanted, err := line.Parse(c.Line)
	if err != nil {
		return now
	}
	return s.withDeviceFrame(wanted, now)
}

// withDeviceFrame returns what a request for wanted means to a device that has now.
func (s *State) withDeviceFrame(wanted, now line.Settings) line.Settings {
	if s.config.Frameless && !wanted.IsZero() {
		return wanted.WithFrameOf(now)
	}
	return wanted
}

// noteLine notes line settings that the owner has reported, and returns whether they are the wanted
// ones.
func (s *State) noteLine(now, wanted line.Settings) bool {
	wanted = s.withDeviceFrame(wanted, now)
	isWanted := !wanted.IsZero() && wanted.Near(now)
	s.device.line = now
	if isWanted {
		s.device.line = wanted
	}
	return isWanted
}

// Problem returns why the latest wish of the same kind as c is not in force; nil: it is.
func (s *State) Problem(c session.Control) error {
	if c.Kind == session.KindLine {
		return s.lineErr
	}
	return s.signalErr
}

// phase says what a program's opens and closes have done to the outputs.
type phase uint8

const (
	phaseSession  phase = iota // nothing: the start of the session has raised them
	phaseUnopened              // no program has opened the port yet
	phaseOpened                // an open has raised them
	phaseClosed                // a close has lowered them
)

// signals are the outputs and the break that a program wants.
type signals struct {
	phase    phase
	driven   line.ModemLines // outputs that the program has set since its open
	levels   line.ModemLines // those of driven that are on
	breaking bool
}

func (w signals) isLowered() bool { return w.phase == phaseUnopened || w.phase == phaseClosed }

// after returns w after the control c. raises are the outputs that an open switches on.
func (w signals) after(c session.Control, raisedByOpen line.ModemLines) signals {
	switch {
	case c.Kind == session.KindBreak:
		w.breaking = c.Millis == 0 && c.Bits != 0
	case c.Kind == session.KindReset:
		w.driven = 0 // the recipe decides how the outputs stand
	case c.Kind != session.KindModem:
	case c.AtClose:
		w.phase = phaseClosed
		w.driven = 0
	case c.AtOpen:
		w.phase = phaseOpened
		w.driven = w.driven &^ raisedByOpen
	default:
		mask := line.ModemLines(c.Mask) & line.ModemOutputs
		w.driven = w.driven | mask
		w.levels = w.levels&^mask | line.ModemLines(c.Bits)&mask
	}
	w.levels &= w.driven
	return w
}

// overlay returns the reported modem lines, with the outputs replaced by those that the program wants.
func (w signals) overlay(reported, raisedByOpen line.ModemLines) line.ModemLines {
	if w.phase == phaseOpened {
		reported |= raisedByOpen
	}
	return reported&^w.driven | w.levels
}
