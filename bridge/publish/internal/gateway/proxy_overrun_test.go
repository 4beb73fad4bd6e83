package gateway

import (
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
)

func TestOverrunWatch(t *testing.T) {
	type read struct {
		after                      time.Duration
		size, unread               int
		messages, segments, isFull int
	}
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		reads   []read
		isZWave bool
		losses  int
	}{
		"an outage":                           {[]read{{time.Minute, 4096, 1600, 30, 5, 0}, {0, 1600, 0, 12, 0, 0}, {16 * ms, 285, 0, 1, 1, 1}, {16 * ms, 285, 0, 1, 1, 1}}, false, 1},
		"an outage in slow start":             {[]read{{time.Minute, 1400, 0, 10, 1, 0}, {5 * ms, 2800, 0, 20, 2, 0}, {5 * ms, 285, 0, 1, 1, 1}}, false, 1},
		"an outage that the UART has bridged": {[]read{{time.Minute, 4000, 0, 30, 3, 0}, {16 * ms, 100, 0, 1, 1, 0}, {time.Minute, 285, 0, 1, 1, 1}}, false, 0},
		"an outage of a Z-Wave proxy":         {[]read{{time.Minute, 4000, 0, 100, 3, 0}}, true, 1},
		"a paused agent":                      {[]read{{time.Minute, 4096, 4096, 15, 30, 1}, {0, 4096, 0, 15, 0, 1}}, false, 0},
		"a paused agent with a Z-Wave proxy":  {[]read{{time.Minute, 4000, 0, 100, 99, 0}}, true, 0},
		"a hiccup":                            {[]read{{200 * ms, 1400, 0, 5, 1, 1}, {time.Second, 1400, 0, 5, 1, 1}, {time.Second, 1400, 0, 5, 1, 1}}, false, 0},
	} {
		var w overrunWatch
		a, total, losses := arrival{at: time.Now()}, 0, 0
		for _, r := range c.reads {
			total += r.size
			a.at, a.size, a.received = a.at.Add(r.after), r.size, uint64(total+r.unread)
			a.segments += uint32(r.segments)
			a.counts.Messages += uint64(r.messages)
			a.counts.FullReads += uint64(r.isFull)
			if w.isLossAfter(a, line.Default(), c.isZWave) {
				losses++
			}
		}
		if losses != c.losses {
			t.Errorf("%s: got %d losses, want %d", name, losses, c.losses)
		}
	}
}
