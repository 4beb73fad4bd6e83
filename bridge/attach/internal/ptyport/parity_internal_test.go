package ptyport

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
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
		if got := describeParity(client.AttachmentSpec{Device: "meter"}, even, none, rule).String(); !strings.Contains(got, want) {
			t.Errorf("with the rule %v, the problem is %q, want %q in it", rule, got, want)
		}
	}
}

// Valid data says nothing about a program with other settings, or about the device after a change of its parity.
func TestSampleIsForgotten(t *testing.T) {
	var w parityRequest
	request := pty.Event{What: pty.LineChanged, Line: line.Default(), WantedParity: line.ParityEven}
	w.note(request, true)
	w.received.add([]byte("text"))
	w.note(request, true)
	if !w.received.looksValid(line.ParityNone) {
		t.Error("the sample was forgotten when the request was repeated")
	}

	request.Line.Baud = 9600
	w.note(request, true)
	if w.received.looksValid(line.ParityNone) {
		t.Error("the sample was kept after a change of baud rate")
	}

	w.received.add([]byte("text"))
	if w.received.looksValid(line.ParityOdd) {
		t.Error("the sample was kept after a change of the device's parity")
	}
}

func FuzzSample(f *testing.F) {
	f.Add([]byte("\x01\x03\x02\x00"), []byte("\x01\x2b\x0e\x01\x01\x00\x00\xff"))
	f.Add(make([]byte, sampleSize-1), []byte("text"))
	f.Fuzz(func(t *testing.T, first, second []byte) {
		var s sample
		s.add(first)
		s.add(second)
		s.looksValid(line.ParityNone)

		all := string(first) + string(second)
		if want := all[max(0, len(all)-sampleSize):]; string(s.data) != want {
			t.Errorf("sample = %q, want %q", s.data, want)
		}
	})
}
