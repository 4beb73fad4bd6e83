package owner

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/state"
)

// FuzzStoredUSBBuses: commands read the same bus numbers from a file as the agent does.
func FuzzStoredUSBBuses(f *testing.F) {
	f.Add([]byte(`[{"controller": "pci0000:00/0000:00:14.0", "version": "2", "number": 3}]`))
	f.Add([]byte(`[{"number": 1}, {"number": "two"}]`))
	f.Fuzz(func(t *testing.T, content []byte) {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, usbBusesFile), content, 0o600); err != nil {
			t.Fatal(err)
		}
		have := StoredUSBBuses(dir)
		if want := state.Open[[]publish.USBBus](dir, usbBusesFile, "", slog.New(slog.DiscardHandler)).Get(); !slices.Equal(have, want) {
			t.Errorf("a command reads %v, the agent %v", have, want)
		}
	})
}
