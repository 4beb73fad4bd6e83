package consumer

import (
	"log/slog"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/events"
	"github.com/serialspan/serialspan/mesh"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// stoppedClock reports a fixed boot ID and uptime.
type stoppedClock struct {
	events.Clock
	boot   string
	uptime time.Duration
}

func (c stoppedClock) Boot() (string, time.Duration) { return c.boot, c.uptime }

func TestNodeIDsSurviveOnlyARestart(t *testing.T) {
	for name, row := range map[string]struct {
		next   stoppedClock
		starts uint64
		isKept bool
	}{
		"a restart":                  {stoppedClock{boot: "a", uptime: 70 * time.Second}, 1, true},
		"a stop of over a minute":    {stoppedClock{boot: "a", uptime: 121 * time.Second}, 1, false},
		"a reboot":                   {stoppedClock{boot: "b", uptime: 70 * time.Second}, 1, false},
		"a crashed agent in between": {stoppedClock{boot: "a", uptime: 70 * time.Second}, 2, false},
	} {
		t.Run(name, func(t *testing.T) {
			store, err := mesh.OpenStore(t.TempDir(), "this machine")
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = store.Close() }()

			log := slog.New(slog.DiscardHandler)
			before := openNodeIDMemories(store, stoppedClock{boot: "a", uptime: time.Minute}, log)
			before.of("127.0.0.1:6639", "stick").Keep(time.Minute)
			before.save()

			store.SetEpoch(store.Epoch() + row.starts)
			after := openNodeIDMemories(store, row.next, log)
			if left := after.of("127.0.0.1:6639", "stick").KeptFor(); (left > 0) != row.isKept {
				t.Errorf("the memory lasts for %v, want it kept: %v", left, row.isKept)
			}
			if left := after.of("", "stick").KeptFor(); left != 0 {
				t.Errorf("the memory of the stick's offer lasts for %v, want none", left)
			}
		})
	}
}
