package uart

import (
	"errors"

	"github.com/serialspan/serialspan/bridge/line"
)

// Saved holds the modem line and break state of a State, for the next process. Its field names are keys
// in a stored record, so they must not change.
type Saved struct {
	HasUse, Started, Dropped, Breaking bool
	AtStart, Driven, Levels            line.ModemLines
	LineProblem, SignalProblem         string
}

// SavedLine holds the line settings of a State, for the next process.
type SavedLine struct {
	Opening, Wanted line.Settings // the settings at the start of the session, and the latest request
	Displaced       bool          // the device's settings differ from Wanted
	End             uint64        // offset after the control that sets Wanted; 0 once it is acknowledged
}

// Save returns the state that Restore needs in the next process. The caller must first send all controls
// from Due.
func (s *State) Save() (SavedLine, Saved) {
	w := s.wanted()
	return SavedLine{Opening: s.start.line, Wanted: s.line, Displaced: s.isOverridden, End: s.unackedLineEnd()}, Saved{
		HasUse: true, Started: s.device.isAccepted, Dropped: w.isLowered(), Breaking: w.breaking,
		AtStart: s.device.raisedByOpen, Driven: w.driven, Levels: w.levels,
		LineProblem: textOf(s.lineErr), SignalProblem: textOf(s.signalErr),
	}
}

// Restore makes a new State continue the session of a saved one. No controls are pending afterwards.
func (s *State) Restore(l SavedLine, from Saved) {
	s.line = l.Wanted
	s.isOverridden = l.Displaced
	s.start = sessionStart{line: l.Opening}
	s.pending = 0
	if l.End != 0 {
		s.unacked = []*Request{{Control: SetLine(l.Wanted), End: l.End}}
	}
	driven := from.Driven & line.ModemOutputs
	s.ackedSignals = signals{driven: driven, levels: from.Levels & driven, breaking: from.Breaking}
	if from.Dropped {
		s.ackedSignals.phase = phaseClosed
	}
	s.device.raisedByOpen = from.AtStart & line.ModemOutputs
	s.lineErr = errorOf(from.LineProblem)
	s.signalErr = errorOf(from.SignalProblem)
}

func textOf(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

func errorOf(text string) error {
	if text == "" {
		return nil
	}
	return errors.New(text)
}
