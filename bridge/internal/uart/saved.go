package uart

import "github.com/serialspan/serialspan/bridge/line"

// Saved is what a program has done to the outputs, for the next process. That one restates it if the
// owner loses the session. The names of the fields are keys in a record.
type Saved struct {
	Started, Dropped, Breaking bool
	AtStart, Driven, Levels    line.ModemLines
}

// Save returns the outputs of the present use.
func (t *UART) Save() Saved {
	t.mu.Lock()
	defer t.mu.Unlock()
	return Saved{Started: t.started, Dropped: t.dropped, Breaking: t.breaking, AtStart: t.atStart, Driven: t.driven, Levels: t.levels}
}

// Restore sets the outputs of the next use, which goes on with a saved one. It sends no control.
func (t *UART) Restore(s Saved) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.started, t.dropped, t.breaking, t.atStart, t.driven, t.levels = s.Started, s.Dropped, s.Breaking, s.AtStart, s.Driven, s.Levels
}
