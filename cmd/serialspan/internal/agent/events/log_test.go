package events_test

import (
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/events"
	"github.com/serialspan/serialspan/mesh/identity"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// Only a trusted user can choose the program name in an event, and only a trusted user is exempt from the rate
// limit.
func TestEventsNameTheProgram(t *testing.T) {
	l := events.Open(events.Config{Dir: t.TempDir(), Self: identity.NodeID{1}, Name: "desk", Logger: slog.New(slog.DiscardHandler)})
	defer l.Stop(nil)
	hangup := func(way, program, text string) use.Incident {
		return use.Incident{Kind: "hangup", Device: "lock", Way: way, Program: program, Text: text}
	}

	const text = "{program} was hung up"
	l.ReportConsumer(hangup("esphome", "", "{program} lost its session"))
	l.ReportProgram(hangup("console", "", text), "user 1000", false)
	l.ReportProgram(hangup("run", "the pod of claim x", text), "user 1000", false)
	l.ReportProgram(hangup("pty", "the pod of claim x", text), "user 0", true)
	l.ReportProgram(hangup("", "", "it was unplugged"), "user 1000", false)

	var have []string
	for _, e := range l.Own("lock", time.Now()) {
		have = append(have, e.Text)
	}
	if want := []string{
		"lock: Home Assistant lost its session",
		"lock: the console of user 1000 was hung up",
		"lock: a program of user 1000 was hung up",
		"lock: the pod of claim x was hung up",
		"lock: a program of user 1000 reports: it was unplugged",
	}; !slices.Equal(have, want) {
		t.Errorf("wrong event texts:\ngot  %q\nwant %q", have, want)
	}

	for i := range 100 {
		l.ReportProgram(hangup("", "", fmt.Sprint(text, i)), "user 0", true)
		l.ReportProgram(hangup("", "", fmt.Sprint(text, i)), "user 1001", false)
	}
	if n := len(l.Own("lock", time.Now())) - len(have); n != 100+30 {
		t.Errorf("%d events were accepted, want 100 from root and 30 from the user", n)
	}
}
