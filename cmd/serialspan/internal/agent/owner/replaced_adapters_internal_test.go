package owner

import (
	"log/slog"
	"testing"

	"github.com/serialspan/serialspan/bridge/publish"
)

// A name passes from adapter A to B to C, and the power fails while the last change is being saved. Whichever
// version of names.json survives, each stored entry must apply only to its own name and adapter.
func TestReplacedAdapters(t *testing.T) {
	named := func(name, serial, replaced string) []publish.Named {
		n := publish.Named{Name: name, Replaced: replaced}
		n.Hardware.Serial = serial
		return []publish.Named{n}
	}
	dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
	adapters := openReplacedAdapters(dir, log)
	adapters.prepare(named("meter", "B", "A"))
	if !adapters.prepare(named("meter", "C", "A\nB")) {
		t.Error("prepare reports no outdated entry, want that of B")
	}

	adapters = openReplacedAdapters(dir, log)
	for _, test := range []struct{ name, serial, want string }{
		{"meter", "B", "A"}, {"meter", "C", "A\nB"}, {"meter", "A", ""}, {"pump", "C", ""},
	} {
		if got := adapters.addTo(named(test.name, test.serial, ""))[0].Replaced; got != test.want {
			t.Errorf("%s as %s has replaced %q, want %q", test.serial, test.name, got, test.want)
		}
	}
}
