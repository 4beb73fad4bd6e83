package session

import "time"

// Outage returns for how long bytes for the peer have waited without a frame from the peer. next is the
// offset that the peer expects on a new stream. Call it before Connect, which may drop those bytes.
//
// Bytes that the peer has received do not count, because its program may just be slow to read them. The
// result is 0 if the peer has all bytes.
func (e *End) Outage(now time.Duration, next uint64) time.Duration {
	for _, b := range e.out.bursts {
		if b.Until > next {
			return max(0, now-max(b.First, e.lastReceived))
		}
	}
	return 0
}
