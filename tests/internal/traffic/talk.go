package traffic

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// TripTime is the timeout for one round trip in Talk. It allows for path changes and slow emulated VMs.
const TripTime = 10 * time.Second

// Talk sends 16 bytes to the device and back every 20 ms for the given duration, and at least once. It fails the
// test on wrong data, and returns the number of round trips and the slowest one.
func Talk(t testing.TB, app, device lab.End, during time.Duration) (trips int, worst time.Duration) {
	t.Helper()
	pace := time.NewTicker(20 * time.Millisecond)
	defer pace.Stop()
	for began := time.Now(); trips == 0 || time.Since(began) < during; <-pace.C {
		trips++
		start := time.Now()
		for _, end := range []lab.End{app, device} {
			if err := end.SetDeadline(start.Add(TripTime)); err != nil {
				t.Fatalf("set deadline: %v", err)
			}
		}

		for _, way := range []struct {
			name     string
			from, to lab.End
		}{{"to the device", app, device}, {"to the application", device, app}} {
			if err := Pass(way.from, way.to, fmt.Sprintf("%08d%08x", trips, trips*7919)); err != nil {
				t.Fatalf("round trip %d, %v after the first, %s: %v", trips, time.Since(began).Round(time.Millisecond), way.name, err)
			}
		}
		worst = max(worst, time.Since(start))
	}
	return trips, worst
}

// Pass writes text to one end, and returns an error unless the other end reads the same text.
func Pass(from, to lab.End, text string) error {
	if _, err := io.WriteString(from, text); err != nil {
		return err
	}
	got := make([]byte, len(text))
	if n, err := io.ReadFull(to, got); err != nil {
		return fmt.Errorf("after %q of %q: %w", got[:n], text, err)
	}
	if string(got) != text {
		return fmt.Errorf("read %q, want %q", got, text)
	}
	return nil
}

// SendText writes text, or fails the test.
func SendText(t *testing.T, to lab.End, text string) {
	t.Helper()
	_ = to.SetDeadline(time.Now().Add(wait.Limit))
	if _, err := io.WriteString(to, text); err != nil {
		t.Fatalf("write %q: %v", text, err)
	}
}

// Exchange sends numbered messages for the given duration, checks each echo, and returns the longest round trip.
// If then is not nil, it is called once, when at has elapsed.
func Exchange(t *testing.T, stream io.ReadWriter, during time.Duration, at time.Duration, then func()) (longest time.Duration) {
	t.Helper()
	start := time.Now()
	done := false
	for i := 0; time.Since(start) < during; i++ {
		if !done && then != nil && time.Since(start) > at {
			done = true
			then()
		}

		line := fmt.Sprintf("%08d", i)
		sent := time.Now()
		if _, err := io.WriteString(stream, line); err != nil {
			t.Fatalf("write %d: %v", i, err)
		}
		back := make([]byte, len(line))
		if _, err := io.ReadFull(stream, back); err != nil {
			t.Fatalf("read %d: %v", i, err)
		}
		if string(back) != line {
			t.Fatalf("echo = %q, want %q", back, line)
		}
		longest = max(longest, time.Since(sent))
	}
	return longest
}

// InFlight is how long a command may be in flight on a LAN: the allowance of 1 s in docs/locks.md. A connection
// survives a cut of one second, and then has to retransmit.
const InFlight = 1250 * time.Millisecond

// ReadThrough reads up to the end of text and no further. It returns all that it has read.
func ReadThrough(t *testing.T, from lab.End, text string) (got string) {
	t.Helper()
	_ = from.SetDeadline(time.Now().Add(wait.Limit))
	for next := make([]byte, 1); !strings.HasSuffix(got, text); got += string(next) {
		if _, err := io.ReadFull(from, next); err != nil {
			t.Fatalf("wait for %q after %q: %v", text, got, err)
		}
	}
	return got
}
