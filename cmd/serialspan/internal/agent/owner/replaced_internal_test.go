package owner

import (
	"log/slog"
	"testing"

	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/state"
)

func TestReplacementsSurviveRestart(t *testing.T) {
	dir := t.TempDir()
	open := func() *Owner {
		return &Owner{replaced: state.Open[savedReplacements](dir, replacedFile, replacedLoss, slog.New(slog.DiscardHandler))}
	}
	adapter := func(serial, replaced string) []publish.Named {
		n := publish.Named{Name: "meter", Replaced: replaced}
		n.Hardware.Serial = serial
		return []publish.Named{n}
	}
	before := open()
	before.keepReplacements(adapter("B", "key of A"))
	before.replaced.Close()

	after := open()
	defer after.replaced.Close()
	for serial, want := range map[string]string{"B": "key of A", "C": ""} {
		if got := after.replaced.Get().addTo(adapter(serial, ""))[0].Replaced; got != want {
			t.Errorf("adapter %s has replaced %q, want %q", serial, got, want)
		}
	}
}
