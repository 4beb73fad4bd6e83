package uart

import (
	"cmp"
	"errors"

	"github.com/serialspan/serialspan/bridge/line"
)

// Saved is the state of a UART, for the next process. That one restates the outputs if the owner loses
// the session. The names of the fields are keys in a record.
type Saved struct {
	HasUse, Started, Dropped, Breaking bool
	AtStart, Driven, Levels            line.ModemLines
	LineProblem, SignalProblem         string
}

// Save returns the state without the line settings, which the use keeps.
func (t *UART) Save() Saved {
	t.mu.Lock()
	defer t.mu.Unlock()
	none := errors.New("")
	return Saved{
		HasUse: t.use != nil, Started: t.started, Dropped: t.dropped, Breaking: t.breaking,
		AtStart: t.atStart, Driven: t.driven, Levels: t.levels,
		LineProblem: cmp.Or(t.lineErr, none).Error(), SignalProblem: cmp.Or(t.signalErr, none).Error(),
	}
}

// Restore sets the state before the first Attach. It sends no control.
func (t *UART) Restore(s Saved) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.resumes, t.started, t.dropped, t.breaking = s.HasUse, s.Started, s.Dropped, s.Breaking
	t.atStart, t.driven, t.levels = s.AtStart, s.Driven, s.Levels
	t.lineErr, t.signalErr = errorOf(s.LineProblem), errorOf(s.SignalProblem)
}

func errorOf(text string) error {
	if text == "" {
		return nil
	}
	return errors.New(text)
}
