package logging

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/configs"
)

// TestEachDeviceIsLogged fails more devices at once than a burst allows, and does so again an hour later. Each
// device must get a line both times, up to the limit that stops a flood of names.
func TestEachDeviceIsLogged(t *testing.T) {
	for devices, want := range map[int]int{200: 200, 2 * maxSubjects: maxSubjects} {
		synctest.Test(t, func(t *testing.T) {
			var text bytes.Buffer
			log, err := New(&text, configs.Log{Level: "info"}, new(slog.LevelVar))
			if err != nil {
				t.Fatal(err)
			}

			for range 2 {
				for i := range devices {
					log.With("device", i).Warn("port is not open")
				}
				if got := strings.Count(text.String(), "\n"); got != want {
					t.Errorf("lines for %d devices: got %d, want %d", devices, got, want)
				}
				text.Reset()
				time.Sleep(time.Hour)
			}
		})
	}
}
