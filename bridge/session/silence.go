package session

import "time"

// Silence returns how long this side has received nothing from the peer. If it has never received anything,
// that is the age of the session.
func (e *End) Silence(now time.Duration) time.Duration { return now - e.lastReceived }

// Unanswered returns the age of the last write, if the peer has not acknowledged it. It returns 0 if the peer
// has acknowledged all bytes, or only a part of any write. Writes without a pause between them count as one.
func (e *End) Unanswered(now time.Duration) time.Duration {
	bursts := e.out.bursts
	if len(bursts) == 0 || bursts[0].From < e.out.base {
		return 0
	}
	return now - bursts[len(bursts)-1].Last
}
