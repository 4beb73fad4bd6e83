package modbus

import "time"

const (
	// downShare is the part of the bus that all units that are down may take while others wait: a fifth.
	downShare = 5
	// activeWindow is for how long after a request a unit that is down claims its part of that share.
	activeWindow = 30 * time.Second
	// responseMargin is added to the time in which a unit's answer is expected.
	responseMargin = 50 * time.Millisecond
)

// unit is what a bus knows of one address.
type unit struct {
	hasResponded bool
	misses       int           // requests in a row without an answer
	responseTime time.Duration // of its answers; see slower
	lastQueuedAt time.Duration // when a request for it was last queued
	// While it is down and others wait, a read waits until nextRead, and a write lets reads go first
	// until nextWrite.
	nextRead, nextWrite time.Duration
	// The wait for its last request ended early, and its answer may come until cutUntil. If noise is
	// heard by then, that may be the answer, damaged by the next request. So it needsTime next time.
	cutShortUntil    time.Duration
	needsFullTimeout bool
}

// isDown reports whether the unit's next answer is not expected. One miss of a known unit may be noise.
func (u *unit) isDown() bool { return u.misses >= 2 || (u.misses == 1 && !u.hasResponded) }

// isAsleep reports whether the unit has answered before and is down now.
func (u *unit) isAsleep() bool { return u.hasResponded && u.isDown() }

// expectedResponseTime returns the time in which an answer of the unit is expected, without that on the wire.
func (u *unit) expectedResponseTime(timeout time.Duration) time.Duration {
	if !u.hasResponded {
		return min(timeout/4, time.Second)
	}
	return min(2*u.responseTime+responseMargin, timeout)
}

// decayingMax returns the time of a unit's slower answers: it follows a longer time at once, and a shorter
// one slowly.
func decayingMax(before, took time.Duration) time.Duration { return max(took, before-(before-took)/16) }

// units knows which units are down, and when they may be asked again.
type units struct {
	all      [256]unit
	nextRead time.Duration // of any unit that is down, so that such reads do not come in a row
}

// noteResponse notes an answer that has come within the timeout.
func (s *units) noteResponse(address byte, took time.Duration) {
	u := &s.all[address]
	*u = unit{hasResponded: true, responseTime: decayingMax(u.responseTime, took), lastQueuedAt: u.lastQueuedAt}
}

// noteMiss notes a request without an answer. It has kept others from the bus for cost.
func (s *units) noteMiss(now time.Duration, address byte, cost time.Duration, isWrite bool) {
	u := &s.all[address]
	u.misses++
	u.needsFullTimeout = false
	sharing := 0
	for i := range s.all {
		other := &s.all[i]
		isDownAndPolled := other.isDown() && now < other.lastQueuedAt+activeWindow
		if other == u || isDownAndPolled {
			sharing++
		}
	}
	u.nextRead = now + cost*time.Duration(downShare*sharing-1)
	s.nextRead = now + cost
	if isWrite {
		u.nextWrite = u.nextRead
	}
}

// readAt returns from when on a unit that is down may be read while others wait.
func (s *units) readAt(address byte) time.Duration { return max(s.all[address].nextRead, s.nextRead) }

// noteNoise notes bytes that are no frame.
func (s *units) noteNoise(now time.Duration) {
	for i := range s.all {
		if u := &s.all[i]; now < u.cutShortUntil {
			u.needsFullTimeout = true
		}
	}
}
