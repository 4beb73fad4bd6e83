package ptyport

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/pty"
	"github.com/serialspan/serialspan/bridge/line"
)

func TestParityRequestReverted(t *testing.T) {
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
				t.Errorf("%s: requested parity = %v while it is set, want odd", name, have)
			}

			w.note(pty.Event{What: pty.LineChanged, Line: line.Default()}, true)
			time.Sleep(tt.goesOn)
			if have := w.current(); !have.IsZero() {
				t.Errorf("%s: requested settings = %v before the close, want none", name, have)
			}

			w.note(pty.Event{What: pty.Closed, Line: line.Default()}, false)
			if have := w.current().Parity; have != tt.want {
				t.Errorf("%s: requested parity = %v after the close, want %v", name, have, tt.want)
			}
		})
	}
}

// If the rule already sets the parity, the problem must suggest different hardware instead of a rule change.
func TestParityThatTheDriverIgnores(t *testing.T) {
	even := line.Settings{Baud: 9600, DataBits: 8, Parity: line.ParityEven}
	none := line.Settings{Baud: 9600, DataBits: 8}
	for rule, want := range map[line.Settings]string{even: "use a different adapter or UART", none: "set line: 9600e81"} {
		if got := describeParity(client.AttachmentSpec{Device: "meter"}, even, none, rule); !strings.Contains(got, want) {
			t.Errorf("with the rule %v, the problem is %q, want %q in it", rule, got, want)
		}
	}
}
