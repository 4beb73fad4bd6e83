package age

import "time"

// outageSlack is the longest time without an outage that FirstOutage overlooks. The start of an outage is only an
// estimate, and an outage ends briefly between two uses.
const outageSlack = time.Second

// FirstOutage returns how long the outage in which the bytes were written has lasted after that. It returns 0 if they
// were not written in an outage.
func (s Stamp) FirstOutage() time.Duration {
	wasInterrupted := s.earliest.Sub(s.date)-s.priorOutageAge > outageSlack // in the previous process
	if s.clock == nil || wasInterrupted {
		return 0
	}

	s.clock.mu.Lock()
	defer s.clock.mu.Unlock()
	s.clock.advanceLocked()

	until := s.earliest
	for _, o := range s.clock.outages {
		if o.began.Sub(until) <= outageSlack {
			until = later(until, o.ended)
		}
	}
	return s.priorOutageAge + until.Sub(s.earliest)
}
