package view_test

import (
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
)

var now = time.Date(2026, time.January, 2, 8, 30, 0, 0, time.FixedZone("", 3600))

func TestParse(t *testing.T) {
	const day = 24 * time.Hour
	for text, want := range map[string]time.Duration{
		"10m": 10 * time.Minute, "0": 0, "2d": 2 * day, "1d12h": 36 * time.Hour,
		"03:00": 330 * time.Minute, "3:00": 330 * time.Minute, "08:29:30": 30 * time.Second, "08:30": time.Nanosecond,
		"22:30": 10 * time.Hour, "today": 510 * time.Minute, "yesterday": day + 510*time.Minute, "yesterday 08:00": day + 30*time.Minute,
		"2026-01-01": day + 510*time.Minute, "2026-01-01 08:30": day, "2026-01-02T07:00:00Z": 30 * time.Minute,
		"Jan  2 08:00:00": 30 * time.Minute, "Dec 31 08:30": 2 * day,
	} {
		if have, err := view.ParseSince(text, now); have != want || err != nil {
			t.Errorf("ParseSince(%q) = %v, %v; want %v", text, have, err, want)
		}
	}

	for text, want := range map[string]string{
		"": "use a duration", "3": "use a duration", "25:00": "use a duration", "soon": "use a duration", "2d-1h": "use a duration",
		"yesterday noon": "use a duration", "99999d": "use a duration", "today 09:00": "30m0s in the future", "2027-01-01": "in the future",
	} {
		if _, err := view.ParseSince(text, now); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("ParseSince(%q) returned %v, want an error with %q", text, err, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, text := range []string{"1d2h", "03:00", "yesterday 3:00", "Feb 29", "0001-01-01"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if ago, err := view.ParseSince(text, now); err == nil && ago < 0 && !strings.Contains(text, "-") {
			t.Errorf("ParseSince(%q) = %v, want a time in the past", text, ago)
		}
	})
}
