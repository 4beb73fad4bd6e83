package events_test

import (
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/internal/logrepeat"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/events"
	"github.com/serialspan/serialspan/mesh/identity"
)

// wantLogged reports incidents of one device, and checks the lines that the log has after a normal stop.
func wantLogged(t *testing.T, incidents []use.Incident, want ...string) {
	t.Helper()
	var text strings.Builder
	logger := slog.New(logrepeat.New(slog.NewTextHandler(&text, nil)))
	l := events.Open(events.Config{Dir: t.TempDir(), Self: identity.NodeID{1}, Name: "desk", Logger: logger})
	for _, i := range incidents {
		i.Device = "lock"
		l.ReportConsumer(i)
	}
	l.Stop(nil)
	logrepeat.Flush(logger)

	var got []string
	for line := range strings.Lines(text.String()) {
		_, detail, _ := strings.Cut(strings.TrimSpace(line), `detail="lock: `)
		got = append(got, strings.Replace(detail, `" device=lock`, "", 1))
	}
	if !slices.Equal(got, want) {
		t.Errorf("logged events: got %q, want %q", got, want)
	}
}

// TestUnresolvedOutagesAreMerged lets a program give up three times, as a Modbus master does. The log must merge
// those events, but neither the recoveries nor the next failure.
func TestUnresolvedOutagesAreMerged(t *testing.T) {
	failed := use.Incident{Kind: "outage", Text: "failed", Wrong: true}
	resumed := use.Incident{Kind: "outage", Text: "resumed"}
	wantLogged(t, []use.Incident{failed, failed, failed, resumed, resumed, failed},
		"failed", "failed repeated=2", "resumed", "resumed", "failed")
}

// TestEachRefusedCommandIsLogged lets an assist refuse three commands. Each must get its own line.
func TestEachRefusedCommandIsLogged(t *testing.T) {
	refused := use.Incident{Kind: "assist", Text: "refused", Wrong: true}
	wantLogged(t, []use.Incident{refused, refused, refused}, "refused", "refused", "refused")
}

// TestEarlierCauseIsLoggedAgain changes the cause of a hang-up, and changes it back. Both changes must be logged
// in order, after the pending count.
func TestEarlierCauseIsLoggedAgain(t *testing.T) {
	refused := use.Incident{Kind: "hangup", Text: "refused", Wrong: true}
	away := use.Incident{Kind: "hangup", Text: "away", Wrong: true}
	wantLogged(t, []use.Incident{refused, refused, away, refused}, "refused", "refused repeated=1", "away", "refused")
}

// TestMergedGapsKeepTheirBytes drops three commands. The lines must account for each byte exactly once.
func TestMergedGapsKeepTheirBytes(t *testing.T) {
	gap := func(n uint64) use.Incident { return use.Incident{Kind: "gap", Text: "dropped", Count: n} }
	wantLogged(t, []use.Incident{gap(1), gap(20), gap(300)}, "dropped lost=1", "dropped lost=320 repeated=2")
}
