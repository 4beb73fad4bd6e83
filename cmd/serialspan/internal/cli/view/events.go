package view

import (
	"fmt"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
)

// maxHost is the maximum number of characters of a host's name in an event line.
const maxHost = 16

// Events adds a line for each event, and the response's note. now is the time at which the response was
// received.
func Events(p *output.Page, answer client.EventsAnswer, now time.Time) {
	width := len(time.Stamp)
	for _, e := range answer.Events {
		if e.Host != "" {
			width = max(width, len(time.Stamp)+2+min(len(e.Host), maxHost))
		}
	}

	for _, e := range answer.Events {
		at := now.Add(-time.Duration(e.Ago))
		head := stamp(at, now)
		text := e.Text
		state := ""
		switch {
		case e.Undated:
			text = "before " + head + ": " + text
			head = "?"
		case e.Within >= client.Seconds(time.Second):
			earliest := at.Add(-time.Duration(e.Within))
			head = "?"
			text = "between " + stamp(earliest, now) + " and " + stampBeside(at, earliest, now) + ": " + text
		}

		switch {
		case e.Times > 1 && e.Over > 0 && head != "?":
			text += fmt.Sprintf(" (%d times since %s)", e.Times, stampBeside(at.Add(-time.Duration(e.Over)), at, now))
		case e.Times > 1:
			text += fmt.Sprintf(" (%d times)", e.Times)
		}

		if e.Wrong {
			state = string(client.NodeDead)
		}
		if e.Host != "" {
			head += strings.Repeat(" ", max(0, len(time.Stamp)-len(head))+2) + output.Cut(e.Host, maxHost)
		}
		p.Entry(width, head, state, text)
	}

	if answer.Note != "" {
		p.Note("%s", answer.Note)
	}
}

// stamp formats a time. If the time is more than 300 days old, the format includes the year and omits the
// minutes.
func stamp(t, now time.Time) string {
	if now.Sub(t) > 300*24*time.Hour {
		return t.Format("2006-01-02 15h")
	}
	return t.Format(time.Stamp)
}

// stampBeside is like stamp, but omits the date if t is on the same day as other, which is printed in the same
// line.
func stampBeside(t, other, now time.Time) string {
	if t.Format(time.DateOnly) == other.Format(time.DateOnly) {
		return t.Format(time.TimeOnly)
	}
	return stamp(t, now)
}
