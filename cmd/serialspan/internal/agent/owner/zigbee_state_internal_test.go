package owner

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/events"
	"github.com/serialspan/serialspan/mesh"
)

// stoppedClock reports a fixed boot ID and uptime.
type stoppedClock struct {
	events.Clock
	boot   string
	uptime time.Duration
}

func (c stoppedClock) Boot() (string, time.Duration) { return c.boot, c.uptime }

// Saved Zigbee state is used only after an immediate restart. In any other case, the stick's frame numbers may
// have changed.
func TestHandoverIsOnlyForTheNextStart(t *testing.T) {
	for _, test := range []struct {
		name   string
		next   stoppedClock
		starts int
		sticks int
	}{
		{"a restart", stoppedClock{boot: "a", uptime: 70 * time.Second}, 1, 1},
		{"time for a replug", stoppedClock{boot: "a", uptime: 75 * time.Second}, 1, 0},
		{"a long stop", stoppedClock{boot: "a", uptime: time.Hour}, 1, 0},
		{"a reboot", stoppedClock{boot: "b", uptime: 70 * time.Second}, 1, 0},
		{"an older release in between", stoppedClock{boot: "a", uptime: 70 * time.Second}, 2, 0},
	} {
		dir := t.TempDir()
		store, err := mesh.OpenStore(dir, "this machine")
		if err != nil {
			t.Fatal(err)
		}

		log := slog.New(slog.DiscardHandler)
		openZigbeeState(store, stoppedClock{boot: "a", uptime: time.Minute}, log).put(map[string][]byte{"radio": []byte("key")})
		for _, name := range []string{zigbeeFile, zigbeeFile + ".copy"} {
			if info, err := os.Stat(filepath.Join(dir, name)); err != nil || info.Mode() != 0o600 {
				t.Errorf("%s is not private: %v, %v", name, info, err)
			}
		}

		store.SetEpoch(store.Epoch() + uint64(test.starts))
		if sticks := openZigbeeState(store, test.next, log).consume(); len(sticks) != test.sticks {
			t.Errorf("%s: restored %q, want %d sticks", test.name, sticks, test.sticks)
		}
		_ = store.Close()
	}
}
