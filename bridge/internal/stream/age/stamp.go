package age

import "time"

// Unknown is the age of bytes that may have waited for any length of time. It exceeds the longest max_stale.
const Unknown = 48 * time.Hour

// Stamp says when a program wrote some bytes. Bytes with the zero Stamp have no age.
type Stamp struct {
	clock  *Clock
	date   time.Time
	readAt time.Time

	// The outage age is priorOutageAge plus the outages since earliest.
	earliest       time.Time     // before date if a pause or a restart makes the time uncertain
	priorOutageAge time.Duration // from the previous process, or from AddOutageAge
}

// stampAt returns the stamp of bytes that were written and read at the time t.
func (c *Clock) stampAt(t time.Time) Stamp {
	return Stamp{clock: c, date: t, readAt: t, earliest: t}
}

// IsZero reports whether s is the zero Stamp.
func (s Stamp) IsZero() bool { return s.clock == nil }

// AgeRange returns the age as atMost. Bytes from a kernel buffer may be younger, but they were read atLeast ago.
func (s Stamp) AgeRange() (atMost, atLeast time.Duration) {
	if s.clock == nil {
		return 0, 0
	}

	s.clock.mu.Lock()
	defer s.clock.mu.Unlock()
	now := s.clock.advanceLocked()
	atMost = now.Sub(s.date) + s.clock.sleptSinceLocked(s.date)
	return atMost, min(atMost, now.Sub(s.readAt)+s.clock.sleptSinceLocked(s.readAt))
}

// UnexcusedAge returns the age without the waits that were passed to Clock.Excuse.
func (s Stamp) UnexcusedAge() time.Duration {
	if s.clock == nil {
		return 0
	}

	atMost, _ := s.AgeRange()
	if excused, ok := s.clock.SinceExcused(); ok {
		return min(atMost, excused)
	}
	return atMost
}

// OutageAge returns the outage age.
func (s Stamp) OutageAge() time.Duration {
	if s.clock == nil {
		return 0
	}
	return s.priorOutageAge + s.clock.outageTimeSince(s.earliest)
}

// WorstOutageAge returns the outage age that the bytes would have if their whole wait had been an outage.
// It is for the Modbus requests of a program that is not the client of a socket.
func (s Stamp) WorstOutageAge() time.Duration {
	if s.clock == nil {
		return 0
	}
	return max(s.priorOutageAge+time.Since(s.earliest), s.OutageAge()) // only OutageAge includes a suspend
}

// ReadAt returns when the bytes were read, which is the latest time at which the program can have written them.
func (s Stamp) ReadAt() time.Time { return s.readAt }

// Earlier returns a stamp whose outage age counts from d earlier. The date stays the same.
func (s Stamp) Earlier(d time.Duration) Stamp {
	s.earliest = s.earliest.Add(-d)
	return s
}

// AddOutageAge returns a stamp whose outage age is greater by d. The date stays the same.
func (s Stamp) AddOutageAge(d time.Duration) Stamp {
	s.priorOutageAge += d
	return s
}

// Dated returns a stamp whose date is d ago. The outage age stays the same.
func (s Stamp) Dated(d time.Duration) Stamp {
	s.date = time.Now().Add(-d)
	return s
}

// WithAgeOf returns a stamp with the date of s and the outage age of other.
func (s Stamp) WithAgeOf(other Stamp) Stamp {
	s.earliest = other.earliest
	s.priorOutageAge = other.priorOutageAge
	return s
}
