package spelling_test

import (
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/spelling"
)

func TestDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{ // 0 means that the input is invalid
		"15 s": 15 * time.Second, "1 h 30 Min": 90 * time.Minute, "0,5d": 12 * time.Hour, "250 µs": 250 * time.Microsecond,
		"": 0, "15": 0, "1h 30": 0, "1,500 s": 0, "1 month": 0, "s": 0, "1:30": 0, "- 1 s": 0, "99999999 days": 0,
	} {
		if have, ok := spelling.Duration(text); have != want || ok != (want != 0) {
			t.Errorf("Duration(%q) = %v, %v; want %v", text, have, ok, want)
		}
	}
}

func TestSize(t *testing.T) {
	for text, want := range map[string]int{ // 0 means that the input is invalid
		"4096": 4096, "+4096": 4096, "1M": 1e6, "1,5 MB": 15e5, "1 MiB": 1 << 20, "64 kilobytes": 64e3,
		"": 0, "kB": 0, "1,500 kB": 0, "1 Mbit": 0, "1k 1k": 0, "-1k": 0, "5000MB": 0,
	} {
		if have, ok := spelling.Size(text); have != want || ok != (want != 0) {
			t.Errorf("Size(%q) = %v, %v; want %v", text, have, ok, want)
		}
	}
}

// FuzzSpelling checks that no input panics, and that Duration agrees with time.ParseDuration on everything that
// the latter accepts.
func FuzzSpelling(f *testing.F) {
	for _, text := range []string{"1h30m", "1,5 min", "64 KiB", "0x658", "\xff\xfea\x00", `"a"`, "tcp://:1"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		have, ok := spelling.Duration(text)
		if want, err := time.ParseDuration(text); err == nil && (!ok || have != want) {
			t.Errorf("Duration(%q) = %v, %v; want %v", text, have, ok, want)
		}
		if n, _ := spelling.Size(text); n < 0 {
			t.Errorf("Size(%q) = %d, want at least 0", text, n)
		}
		spelling.DurationAdvice(text, "1s")
		spelling.Listen(spelling.Hex(spelling.Unquote(string(spelling.Text([]byte(text)))), 4), "", "tcp")
	})
}
