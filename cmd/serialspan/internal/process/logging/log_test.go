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

// A message that is logged 1000 times a second is limited to one line per second after an initial burst, except at
// debug level. The line counts the omitted messages, and other messages are unaffected.
func TestLogIsPaced(t *testing.T) {
	for _, test := range []struct {
		level string
		lines int // expected lines for 10,000 messages in 10 s
	}{{"info", 109}, {"debug", 10000}} {
		t.Run(test.level, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var text bytes.Buffer
				log, err := New(&text, configs.Log{Level: test.level}, new(slog.LevelVar))
				if err != nil {
					t.Fatal(err)
				}

				for i := range 10000 {
					log.With("device", "lock").Info("session begins", "session", i)
					time.Sleep(time.Millisecond)
				}
				if n := strings.Count(text.String(), "\n"); n != test.lines {
					t.Errorf("%d lines, want %d", n, test.lines)
				}

				text.Reset()
				log.Warn("device is away")
				time.Sleep(time.Second)
				log.Info("session begins")
				if have := text.String(); !strings.Contains(have, "device is away") || strings.Contains(have, "omitted=") != (test.level == "info") {
					t.Errorf("the log after the flood is %q, want the warning, and an omitted count only at info level", have)
				}
			})
		})
	}
}
