package session

import "time"

// Unanswered returns the age of the last write, if the peer has not acknowledged it. It returns 0 if the
// peer has acknowledged all bytes. It also returns 0 if the oldest buffered write is partly
// acknowledged. Writes without a pause between them count as one.
func (e *End) Unanswered(now time.Duration) time.Duration {
	bursts := e.out.bursts
	if len(bursts) == 0 || bursts[0].From < e.out.base {
		return 0
	}
	return now - bursts[len(bursts)-1].Last
}
