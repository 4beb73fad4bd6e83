package output

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestErrorLines(t *testing.T) {
	err := fmt.Errorf("read %s: %w; mend it", "a\nb", errors.Join(errors.New("one\nline"), errors.New("two")))
	if got, want := ErrorLines(err), []string{`read a\nb: one\nline`, "two; mend it"}; !slices.Equal(got, want) {
		t.Errorf("lines are %q, want %q", got, want)
	}
}

func TestSinceAndSize(t *testing.T) {
	for d, want := range map[time.Duration]string{0: "0s", 59 * time.Second: "59s", time.Minute: "1m", 185 * time.Minute: "3h05m", 55 * time.Hour: "2d07h"} {
		if have := Since(d); have != want {
			t.Errorf("Since(%v) = %s, want %s", d, have, want)
		}
	}
	for n, want := range map[uint64]string{0: "0 B", 999: "999 B", 1000: "1.0 kB", 9949: "9.9 kB", 999_499: "999 kB", 999_500: "1.0 MB", 20_000_000: "20 MB", 1 << 63: "9.2 EB"} {
		if have := Size(n); have != want {
			t.Errorf("Size(%d) = %s, want %s", n, have, want)
		}
	}
}

func TestSignedSkew(t *testing.T) {
	for want, skew := range map[string]time.Duration{
		"0.0s": -49 * time.Millisecond, "+0.2s": 200 * time.Millisecond, "-9.9s": -9900 * time.Millisecond, "+100s": 100 * time.Second, "-60m": -time.Hour,
		"+3h": 3 * time.Hour, "-40d": -40 * 24 * time.Hour, "-10y": -10 * 365 * 24 * time.Hour, "+1y": 366 * 24 * time.Hour,
	} {
		if have := SignedSkew(skew); have != want {
			t.Errorf("SignedSkew(%v) = %s, want %s", skew, have, want)
		}
	}
}
