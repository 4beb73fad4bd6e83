package use_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/problem"
)

func TestPlainModbusIsANote(t *testing.T) {
	read, damaged := request(3, 1), append(request(3, 1)[:7], 0)
	polls := [][]byte{read, request(6, 1), read}
	for name, test := range map[string]struct {
		rule             profile.Rule
		writes           [][]byte
		isEarly, hasNote bool
	}{
		"three requests":       {writes: polls, hasNote: true},
		"before the session":   {writes: polls, isEarly: true, hasNote: true},
		"two in one write":     {writes: [][]byte{slices.Concat(read, read), read, read}, hasNote: true},
		"other bytes later":    {writes: [][]byte{read, read, read, damaged}, hasNote: true},
		"max_stale of 500 ms":  {rule: profile.Rule{MaxStale: 500 * time.Millisecond}, writes: polls, hasNote: true},
		"max_stale of 400 ms":  {rule: profile.Rule{MaxStale: 400 * time.Millisecond}, writes: polls},
		"two requests":         {writes: polls[:2]},
		"a wrong CRC at first": {writes: [][]byte{damaged, read, read, read}},
		"responses":            {writes: [][]byte{value(1), value(2), value(3)}},
		"a bus":                {rule: busRule(), writes: polls, isEarly: true},
	} {
		test.rule.Match = busRule().Match
		onBus(t, test.rule, func(t *testing.T, w *busFixture) {
			if test.isEarly {
				w.stall(100 * time.Millisecond)
			}

			u, record := w.start(use.Options{Line: "19200e81"})
			for _, p := range test.writes {
				_ = u.Send(p)
			}
			time.Sleep(time.Second)
			if !u.IsModbus() {
				w.wire(test.writes...)
			}

			u.Finish(time.Second, nil)
			time.Sleep(5 * time.Minute)
			note := record.Notes().Current()
			if (note.Code == problem.NoteModbusPlain) != test.hasNote || test.hasNote && !strings.Contains(note.Next, "line: 19200e81") {
				t.Errorf("%s: note = %+v; want NoteModbusPlain with line: 19200e81: %v", name, note, test.hasNote)
			}
		})
	}
}
