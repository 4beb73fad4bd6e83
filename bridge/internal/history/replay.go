package history

import (
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
)

// Replay sends the history, and then each new event, until the session
// ends. A slow monitor misses only what the history has dropped before it was sent; that
// is a gap.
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
				return // impossible: history.add wrote them
			}
			e.At += runs[0].shift
			if !send(e) {
				return
			}
			records = records[n:]
		}
	}
}
