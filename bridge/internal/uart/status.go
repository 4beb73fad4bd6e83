package uart

import (
	"cmp"

	"github.com/serialspan/serialspan/bridge/line"
)

// Status is a State at one moment.
type Status struct {
	// IsAnswered is false until an owner has accepted the use in this process. Capabilities are empty
	// until then.
	IsAnswered   bool
	Capabilities []string // must not be changed
	// HasSignals says that the device has modem lines and can send a break. It is true until the owner
	// has answered.
	HasSignals bool

	// Wanted are the program's latest line settings; zero: it has set none. Line are the device's, once
	// it has all controls so far; zero: not known. If the driver has only rounded the wanted rate, Line
	// has the wanted one.
	Wanted, Line line.Settings

	// Known are the modem lines that the owner has reported, and Reported those of them that are on. On
	// is Reported with the outputs as the program has set them, even if the owner does not have them yet.
	Known, Reported, On line.ModemLines
	// Driven are the outputs that the program has set since its open.
	Driven  line.ModemLines
	Changes Changes
	// IsBreaking says that the program has begun a break and not ended it.
	IsBreaking bool

	// Away is why the device is not there, while its owner keeps the session; empty: it is there.
	Away string
	// Problem is why a wish of the program is not in force; nil: all are.
	Problem error
}

// Changes count how often each modem input has changed.
type Changes struct{ CTS, DSR, DCD, RI uint32 }

func (c *Changes) count(changed line.ModemLines) {
	for input, count := range map[line.ModemLines]*uint32{line.CTS: &c.CTS, line.DSR: &c.DSR, line.DCD: &c.DCD, line.RI: &c.RI} {
		if changed.Has(input) {
			*count++
		}
	}
}

// Status returns the present state.
func (s *State) Status() Status {
	w, d := s.wanted(), &s.device
	return Status{
		IsAnswered: d.isAccepted, Capabilities: d.capabilities, HasSignals: d.hasSignals(),
		Wanted: s.line, Line: s.inForce(),
		Known: d.known, Reported: d.on, On: w.overlay(d.on, d.raisedByOpen), Driven: w.driven, Changes: d.changes,
		IsBreaking: w.breaking, Away: d.awayReason, Problem: cmp.Or(s.lineErr, s.signalErr),
	}
}

// Away returns Status.Away, at less cost.
func (s *State) Away() string { return s.device.awayReason }

// EventKind says what the owner has reported.
type EventKind uint8

// The kinds of events.
const (
	Answered      EventKind = 1 // the owner has begun or resumed a session
	ModemReported EventKind = 2 // at the start of a session, and at each change of a modem line
	LineChanged   EventKind = 3 // another consumer or the rule has set the line
	// Refused: a control was not carried out. There is no event for line settings that the program has
	// replaced since.
	Refused EventKind = 4
	Away    EventKind = 5 // the device is unplugged or has failed
	Back    EventKind = 6 // it is there again
)

// Event is a report of the owner, with the state after it.
type Event struct {
	Kind   EventKind
	Status Status
	// Err belongs to Refused. It is a *Refusal, or wraps session.CodeGone for a break or a reset that
	// met no device.
	Err error
}
