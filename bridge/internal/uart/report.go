package uart

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/registry"
)

// device is what the owner has reported.
type device struct {
	isAccepted   bool // this process has got an ACCEPT
	capabilities []string
	isBus        bool
	line         line.Settings // without the pending controls
	known, on    line.ModemLines
	changes      Changes

	followsOpen       bool
	raisedByOpen      line.ModemLines // the outputs that an open switches on
	knowsRaisedByOpen bool

	awayReason    string // why the device is not there; empty: it is
	missedOutputs bool   // it was away for a control that sets outputs
}

func (d *device) accepted(a session.Accept) {
	d.isAccepted = true
	d.capabilities = a.Capabilities
	d.isBus = a.Modbus
	d.followsOpen = a.FollowsOpen
	if a.FollowsOpen {
		d.raisedByOpen = line.ModemLines(a.Raises) & line.ModemOutputs
		d.knowsRaisedByOpen = true
	}
}

func (d *device) hasSignals() bool {
	return !d.isAccepted || slices.Contains(d.capabilities, session.CapabilityModem)
}

// mayMoveOutputs reports whether a program can set DTR and RTS. On a Modbus bus only the rule can.
func (d *device) mayMoveOutputs() bool { return d.hasSignals() && !d.isBus }

// Received takes a control from the owner, when it arrives. It returns the Kind 0 for a control that
// changes nothing here.
func (s *State) Received(c session.Control, acked uint64) Event {
	s.applyAcked(acked)
	var e Event
	switch {
	case c.Kind == session.KindModem:
		s.noteModem(line.ModemLines(c.Mask), line.ModemLines(c.Bits))
		e.Kind = ModemReported
	case c.Kind == session.KindPort && c.Bits == session.PortAway:
		s.device.awayReason = cmp.Or(c.Text, registry.DetailUnplugged)
		e.Kind = Away
	case c.Kind == session.KindPort:
		s.noteBack()
		e.Kind = Back
	case c.Kind != session.KindFailed:
	case c.Failure() == session.CauseChanged:
		e.Kind = s.noteChanged(c)
	case c.Line != "":
		e = s.noteLineFailure(c)
	default:
		e = s.noteSignalFailure(c)
	}
	if e.Kind != 0 {
		e.Status = s.Status()
	}
	return e
}

func (s *State) noteModem(known, on line.ModemLines) {
	d := &s.device
	d.changes.count((d.on ^ on) & d.known & known)
	d.known = known
	d.on = on & known
	if !d.knowsRaisedByOpen {
		d.raisedByOpen = on & line.ModemOutputs
		d.knowsRaisedByOpen = true
		s.lowerForOlderOwner()
	}
}

// noteBack restates what a device does not get by itself when it is back. An older owner forgets
// outputs whose control has met a failing port.
func (s *State) noteBack() {
	w := s.wanted()
	if s.device.missedOutputs && w.driven != 0 {
		s.pending |= pendingOutputs
	}
	if w.breaking {
		s.pending |= pendingBreak
	}
	s.device.awayReason = ""
	s.device.missedOutputs = false
}

func (s *State) noteChanged(c session.Control) EventKind {
	now, err := line.Parse(c.Line)
	if err != nil {
		return 0
	}
	isWanted := s.noteLine(now, s.line)
	if s.unackedLineEnd() == 0 { // else the owner applies ours after these
		s.isOverridden = !isWanted
	}
	return LineChanged
}

// indexOfFailed returns the index of the pending control that a KindFailed answers; -1: none. The owner
// sends KindFailed after the ACK of all earlier controls. The ACK of the failed one can overtake it
// at a resume.
func (s *State) indexOfFailed(isLine bool) int {
	return slices.IndexFunc(s.unacked, func(r *Request) bool { return (r.Control.Kind == session.KindLine) == isLine })
}

func (s *State) noteLineFailure(c session.Control) Event {
	if c.Failure() == session.CauseAway {
		return Event{}
	}
	r := &Request{Control: SetLine(s.line)}
	if at := s.indexOfFailed(true); at >= 0 {
		r = s.unacked[at]
		s.unacked = slices.Delete(s.unacked, at, at+1)
	}
	now, _ := line.Parse(c.Line)
	wanted, parseErr := line.Parse(r.Control.Line)
	if s.noteLine(now, wanted) {
		return Event{} // an older owner reports a rounded rate
	}
	r.Err = &Refusal{Control: r.Control, InForce: now, Text: c.Text, IsBus: s.device.isBus}
	if s.unackedLineEnd() != 0 {
		return Event{} // the program has replaced these settings
	}
	s.lineErr = r.Err
	s.isOverridden = s.isOverridden || parseErr == nil
	return Event{Kind: Refused, Err: r.Err}
}

func (s *State) noteSignalFailure(c session.Control) Event {
	mask := line.ModemLines(c.Mask) & s.device.known
	s.device.on = s.device.on&^mask | line.ModemLines(c.Bits)&mask
	isAway := c.Failure() == session.CauseAway
	at := s.indexOfFailed(false)
	r := &Request{Control: session.Control{Kind: session.KindModem, Mask: c.Mask}, restated: true}
	if at >= 0 {
		r = s.unacked[at]
	}
	switch {
	case isDrain(r.Control) && at >= 0, r.Control.AtOpen, r.Control.AtClose:
		return Event{} // on a cable these calls do not fail for the modem lines
	case isAway && (at < 0 || IsLasting(r.Control)):
		s.device.missedOutputs = s.device.missedOutputs || r.Control.Kind == session.KindModem
		return Event{}
	case isAway:
		r.Err = fmt.Errorf("%w: the break or reset was not sent", session.CodeGone)
	default:
		r.Err = &Refusal{Control: r.Control, Text: c.Text, IsBus: s.device.isBus, lacksSignals: !s.device.hasSignals()}
		s.signalErr = r.Err
		s.ackedSignals.breaking = false // the owner ends a break at each failure
	}
	if at >= 0 {
		s.unacked = slices.Delete(s.unacked, at, at+1)
	}
	if r.restated && r.Control.Kind == session.KindModem {
		s.ackedSignals.driven &^= line.ModemLines(r.Control.Mask)
		s.ackedSignals.levels &= s.ackedSignals.driven
	}
	return Event{Kind: Refused, Err: r.Err}
}

// ErrRefused is wrapped by the error for a control that the device did not carry out.
var ErrRefused = errors.New("the device refused")

// Refusal says that the device or its rule did not carry out a control. It unwraps to ErrRefused, and
// for a device without modem lines also to line.ErrNoSignals.
type Refusal struct {
	Control session.Control
	InForce line.Settings // after refused line settings
	Text    string        // the owner's reason; may be empty
	// IsBus: the device is a Modbus bus, whose rule sets the port. Most programs work with that, so
	// their calls should not fail.
	IsBus bool

	lacksSignals bool
}

// Error says what was refused.
func (e *Refusal) Error() string {
	switch {
	case e.Control.Kind != session.KindLine:
		return fmt.Sprintf("%v a modem line or a break: %s", ErrRefused, e.Text)
	case e.IsBus:
		return fmt.Sprintf("the program has set %s, but the Modbus bus keeps %v, as set in its rule", e.Control.Line, e.InForce)
	}
	return fmt.Sprintf("%v the line settings %s and is using %v", ErrRefused, e.Control.Line, e.InForce)
}

// Is reports whether target is one of the sentinels.
func (e *Refusal) Is(target error) bool {
	return target == ErrRefused || (target == line.ErrNoSignals && e.lacksSignals)
}
