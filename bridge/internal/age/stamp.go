package age

import "time"

// Unknown is the age of bytes that may have waited for any length of time. It exceeds the longest max_stale.
const Unknown = 48 * time.Hour

// Stamp is the earliest time at which a program can have written some bytes. Bytes with the zero Stamp have
// no age.
type Stamp struct {
	clock     *Clock
	earliest  time.Time
	inherited time.Duration // the age that the bytes had when this process took them over
	readAt    time.Time
}

// Age returns how long the bytes may have waited through outages until now.
func (s Stamp) Age() time.Duration {
	if s.clock == nil {
		return 0
	}
	return s.inherited + s.clock.outageTimeSince(s.earliest)
}

// Elapsed returns how long the bytes may have waited until now, for any reason.
func (s Stamp) Elapsed() time.Duration {
	if s.clock == nil {
		return 0
	}
	return max(s.inherited+time.Since(s.earliest), s.Age()) // only Age includes a suspend
}

// ReadAt returns when the bytes were read, which is the latest time at which the program can have written them.
func (s Stamp) ReadAt() time.Time { return s.readAt }

// Earlier returns the stamp of bytes that may have been written d earlier.
func (s Stamp) Earlier(d time.Duration) Stamp {
	s.earliest = s.earliest.Add(-d)
	return s
}
