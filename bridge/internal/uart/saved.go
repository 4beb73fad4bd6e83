package uart

import (
	"errors"

	"github.com/serialspan/serialspan/bridge/line"
)

// Saved are the signals of a State, for the next process. The names of the fields are keys in a record.
type Saved struct {
	HasUse, Started, Dropped, Breaking bool
	AtStart, Driven, Levels            line.ModemLines
	LineProblem, SignalProblem         string
}

// SavedLine are the line settings of a State, for the next process.
type SavedLine struct {
	Opening, Wanted line.Settings // at the start of the session, and the latest
	Displaced       bool          // the device has other settings than Wanted
	End             uint64        // offset after the control for Wanted; 0: it is acknowledged
}

// Save returns what the next process needs. The caller has sent all controls of Due before.
func (s *State) Save() (SavedLine, Saved) {
	w := s.wanted()
	return SavedLine{Opening: s.start.line, Wanted: s.line, Displaced: s.isOverridden, End: s.unackedLineEnd()}, Saved{
		HasUse: true, Started: s.device.knowsRaisedByOpen, Dropped: w.isLowered(), Breaking: w.breaking,
		AtStart: s.device.raisedByOpen, Driven: w.driven, Levels: w.levels,
		LineProblem: textOf(s.lineErr), SignalProblem: textOf(s.signalErr),
	}
}

// Restore makes a new State go on with the session of a saved one. Nothing is due afterwards.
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
	s.device.knowsRaisedByOpen = from.Started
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
