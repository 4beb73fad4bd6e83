package age

import "time"

// Unknown is the age of bytes that may have waited for any length of time. It exceeds the longest max_stale.
const Unknown = 48 * time.Hour

// Stamp says when a program wrote some bytes. Bytes with the zero Stamp have no age.
type Stamp struct {
	clock   *Clock
	written time.Time // the date of the bytes
	readAt  time.Time

	// These fields are for Age and Elapsed.
	earliest  time.Time     // before written if a pause or a restart makes the time uncertain
	inherited time.Duration // the age that the bytes had when this process took them over
}

// stampAt returns the stamp of bytes that were written and read at the time t.
func (c *Clock) stampAt(t time.Time) Stamp {
	return Stamp{clock: c, written: t, readAt: t, earliest: t}
}

// IsZero reports whether s is the zero Stamp.
func (s Stamp) IsZero() bool { return s.clock == nil }

// Since returns the time since the program wrote the bytes, including suspends of the host. Bytes from a kernel
// buffer were written between atMost and atLeast ago.
func (s Stamp) Since() (atMost, atLeast time.Duration) {
	if s.clock == nil {
		return 0, 0
	}

	s.clock.mu.Lock()
	defer s.clock.mu.Unlock()
	now := s.clock.advanceLocked()
	atMost = now.Sub(s.written) + s.clock.sleptSinceLocked(s.written)
	return atMost, min(atMost, now.Sub(s.readAt)+s.clock.sleptSinceLocked(s.readAt))
}

// Unexcused is like the first result of Since, but leaves out the waits that were passed to Clock.Excuse.
func (s Stamp) Unexcused() time.Duration {
	if s.clock == nil {
		return 0
	}

	atMost, _ := s.Since()
	if excused, ok := s.clock.SinceExcused(); ok {
		return min(atMost, excused)
	}
	return atMost
}

// Age returns how long the bytes may have waited through outages until now. It is their age in a session without dates.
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

// Earlier returns a stamp whose Age and Elapsed count from d earlier. The date stays the same.
func (s Stamp) Earlier(d time.Duration) Stamp {
	s.earliest = s.earliest.Add(-d)
	return s
}

// Aged returns a stamp whose Age and Elapsed are greater by d. The date stays the same.
func (s Stamp) Aged(d time.Duration) Stamp {
	s.inherited += d
	return s
}

// Dated returns the stamp of bytes that the program wrote d ago. Age and Elapsed stay the same.
func (s Stamp) Dated(d time.Duration) Stamp {
	s.written = time.Now().Add(-d)
	return s
}

// WithAgeOf returns a stamp with the date of s, whose Age and Elapsed are those of other.
func (s Stamp) WithAgeOf(other Stamp) Stamp {
	s.earliest = other.earliest
	s.inherited = other.inherited
	return s
}
