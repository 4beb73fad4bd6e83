package session

import "time"

// Outage returns how long bytes have been waiting for the peer while no frame arrived from it. next is
// the offset that the peer expects on the new stream. Call Outage before Connect, which may drop those
// bytes.
//
// Bytes that the peer has received do not count, because its program may just be slow to read them. The
// result is 0 if the peer has all bytes.
func (e *End) Outage(now time.Duration, next uint64) time.Duration {
	for _, b := range e.out.bursts {
		if b.Until > next {
			return max(0, now-max(b.First, e.liveness.lastReceived))
		}
	}
	return 0
}
