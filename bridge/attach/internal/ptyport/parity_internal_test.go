package ptyport

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/pty"
	"github.com/serialspan/serialspan/bridge/line"
)

func TestParityWishThatIsTakenBack(t *testing.T) {
	for name, tt := range map[string]struct {
		goesOn time.Duration
		want   line.Parity
	}{
		"gpsd tries it and goes on": {time.Minute, line.ParityNone},
		"mbpoll restores and ends":  {time.Millisecond, line.ParityOdd},
	} {
		synctest.Test(t, func(t *testing.T) {
			var w parityRequest
			w.note(pty.Event{What: pty.LineChanged, Line: line.Default(), WantedParity: line.ParityOdd}, true)
			if have := w.current().Parity; have != line.ParityOdd {
				t.Errorf("%s: while it is set, the wish is %v", name, have)
			}
			w.note(pty.Event{What: pty.LineChanged, Line: line.Default()}, true)
			time.Sleep(tt.goesOn)
			if have := w.current(); !have.IsZero() {
				t.Errorf("%s: before the close, the wish is %v", name, have)
			}
			w.note(pty.Event{What: pty.Closed, Line: line.Default()}, false)
			if have := w.current().Parity; have != tt.want {
				t.Errorf("%s: after the close, the wish is %v, want %v", name, have, tt.want)
			}
		})
	}
}
