package probe_test

import (
	"bytes"
	"testing"

	"github.com/serialspan/serialspan/mesh/internal/probe"
)

var goldenClock = []byte{1, 2, 3, 4, 0, 0, 0, 0, 0, 1, 0x5f, 0x90}

func TestClockGolden(t *testing.T) {
	clock := probe.Clock{Process: 0x01020304, Millis: 90_000}
	if got := clock.Bytes(); !bytes.Equal(got, goldenClock) || probe.ParseClock(goldenClock) != clock {
		t.Errorf("%+v is encoded as % x, want % x", clock, got, goldenClock)
	}
}

func FuzzParseClock(f *testing.F) {
	f.Add(goldenClock)
	f.Add(goldenClock[1:])
	f.Add(make([]byte, 16))
	f.Fuzz(func(t *testing.T, b []byte) {
		clock := probe.ParseClock(b)
		if !bytes.HasPrefix(b, clock.Bytes()) || probe.ParseClock(clock.Bytes()) != clock {
			t.Fatalf("% x gives %+v", b, clock)
		}
	})
}
