package session

import "time"

// Silence returns how long this side has received nothing from the peer. If it has never received anything,
// that is the age of the session.
func (e *End) Silence(now time.Duration) time.Duration { return now - e.lastReceived }
