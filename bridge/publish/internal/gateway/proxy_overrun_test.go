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

// A chip stops after 16 segments, and repeats them one by one. Its UART's buffer then follows in one message.
func TestOverrunOfShortSegments(t *testing.T) {
	type reads struct { // each has its own segment for each message
		count          int
		after          time.Duration
		messages, size int
	}
	const ms = time.Millisecond
	full := reads{1, 20 * ms, 1, 256}
	for name, c := range map[string]struct {
		baud   uint32
		reads  []reads
		losses int
	}{
		"a stall":                        {9600, []reads{{50, 16 * ms, 1, 15}, {1, 3 * time.Second, 1, 15}, {15, ms, 1, 15}, full, full}, 1},
		"a stall that is read at once":   {115200, []reads{{1, 3 * time.Second, 16, 184}, full}, 1},
		"a stall that lost nothing":      {9600, []reads{{1, 300 * ms, 16, 15}, {1, 20 * ms, 1, 60}, {50, 16 * ms, 1, 15}, full}, 0},
		"a slow pass of the loop":        {115200, []reads{{500, 16 * ms, 1, 186}, full}, 0},
		"a fast loop":                    {115200, []reads{{500, ms, 1, 12}, full}, 0},
		"a paused agent":                 {9600, []reads{{1, time.Minute, 3000, 15}, {1, 300 * ms, 1, 256}}, 0},
		"a paused agent and a fast line": {460800, []reads{{1, time.Second, 60, 256}, full}, 0},
	} {
		var w overrunWatch
		settings := line.Settings{Baud: c.baud, DataBits: 8}
		a, losses := arrival{at: time.Now()}, 0
		for _, r := range c.reads {
			for range r.count {
				a.at, a.size = a.at.Add(r.after), r.messages*(r.size+29)
				a.received += uint64(a.size)
				a.segments += uint32(r.messages)
				a.counts.Messages += uint64(r.messages)
				a.counts.Input += uint64(r.messages * r.size)
				a.counts.FullReads += uint64(r.messages * (r.size / 256))
				if w.isLossAfter(a, settings, false) {
					losses++
				}
			}
		}
		if losses != c.losses {
			t.Errorf("%s: got %d losses, want %d", name, losses, c.losses)
		}
	}
}
