package radio

import (
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/zigbeestick"
	"github.com/serialspan/serialspan/tests/internal/zigbeetest"
)

// TestZigbeeCost checks that zigbeetest.Cost.add detects each kind of failure.
func TestZigbeeCost(t *testing.T) {
	t.Parallel()
	var events []zigbeestick.Event
	note := func(second time.Duration, n int, all ...zigbeestick.What) {
		for _, what := range all {
			events = append(events, zigbeestick.Event{What: what, N: n, At: second * time.Second})
		}
	}

	note(0, 0, zigbeestick.Reset) // before the measured interval
	note(1, 1, zigbeestick.Reported, zigbeetest.HostAsked, zigbeetest.HostWritten, zigbeestick.Unlocked)
	note(2, 2, zigbeestick.Reported, zigbeetest.HostReport, zigbeetest.HostReport, zigbeetest.HostAsked)
	note(3, 1, zigbeetest.HostFailed) // command 1 does not count as late, because the stick executed it before it failed
	note(3, 2, zigbeetest.HostWritten)
	note(4, 2, zigbeetest.HostFailed)
	note(5, 0, zigbeetest.HostExited, zigbeestick.Reset)
	note(12, 2, zigbeestick.Unlocked)

	var c zigbeetest.Cost
	c.Add(zigbeetest.NewTimeline(events), time.Second, 10*time.Second)
	if want := "1 | 1 | 1 of 2 | 2 of 2 | 1, 9.0 to 9.0 s old | 9.0 s | 10.0 s |"; c.String() != want || c.Doubled != 1 {
		t.Errorf("cost = %v with %d duplicates, want %s with 1", c, c.Doubled, want)
	}
}
