package history

import (
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
)

// Replay calls send with the events that are not older than since, then with a capture.Live event, and then with
// each new event. Event times are relative to the start of that period. Replay returns when send returns false, or
// when done is closed while it waits for events. A slow receiver misses only the events that the buffer drops
// before they are sent, and gets a gap in their place.
func (h *Buffer) Replay(since time.Duration, done <-chan struct{}, send func(capture.Event) bool) {
	at, end, runs := h.find(since)
	for isLive := false; ; {
		for ; at >= runs[0].end; runs = runs[1:] {
			for _, e := range restartEvents(runs[0], runs[1]) {
				if e.At >= 0 && !send(e) {
					return
				}
			}
		}

		if !isLive && at >= end {
			isLive = true
			if !send(capture.Event{Kind: capture.Live, At: since}) {
				return
			}
		}

		records, after, lost, added := h.next(at, runs[0].end)
		if lost && !send(capture.Event{Kind: capture.Gap, At: since, Direction: capture.FromDevice, Unknown: true}) {
			return
		}
		if len(records) == 0 && !lost {
			select {
			case <-added:
			case <-done:
				return
			}
		}

		for at = after; len(records) > 0; {
			e, n, err := capture.Decode(records)
			if n == 0 || err != nil {
				return // cannot happen, because this package encoded the records
			}
			e.At += runs[0].shift
			if !send(e) {
				return
			}
			records = records[n:]
		}
	}
}
