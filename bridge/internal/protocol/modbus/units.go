package modbus

import "time"

const (
	// While other requests are waiting, all units that are down together get 1/downShare of the bus time.
	downShare = 5
	// activeWindow is how long after its last request a unit that is down still gets a part of that bus time.
	activeWindow = 30 * time.Second
	// responseMargin is added to a unit's expected response time.
	responseMargin = 50 * time.Millisecond
)

// unit holds what the bus knows about one unit address.
type unit struct {
	hasResponded bool
	misses       int           // number of consecutive requests without a response
	responseTime time.Duration // typical response time; see decayingMax
	lastQueuedAt time.Duration // when a request for the unit was last queued
	// While the unit is down and other requests are waiting, its reads are delayed until nextRead. Its writes let
	// reads go first until nextWrite.
	nextRead, nextWrite time.Duration
	// If the bus stopped waiting for the unit's last request early, the response may still arrive until
	// cutShortUntil. Noise during that time may be the response, corrupted by the next request. needsFullTimeout is
	// then set, so that the unit gets more time for its next request.
	cutShortUntil    time.Duration
	needsFullTimeout bool
}

// isDown reports whether the unit is not expected to respond. A unit that has responded before must miss two
// requests, because a single miss may be caused by noise.
func (u *unit) isDown() bool { return u.misses >= 2 || (u.misses == 1 && !u.hasResponded) }

// isAsleep reports whether the unit has responded before and is now down.
func (u *unit) isAsleep() bool { return u.hasResponded && u.isDown() }

// expectedResponseTime returns the time within which the unit is expected to respond, excluding transmission time.
func (u *unit) expectedResponseTime(timeout time.Duration) time.Duration {
	if !u.hasResponded {
		return min(timeout/4, time.Second)
	}
	return min(2*u.responseTime+responseMargin, timeout)
}

// decayingMax updates an estimate of a unit's response time. The estimate rises to a longer time immediately, and
// falls towards a shorter one slowly.
func decayingMax(before, took time.Duration) time.Duration { return max(took, before-(before-took)/16) }

// units tracks which units are down, and when they may be polled again.
type units struct {
	all      [256]unit
	nextRead time.Duration // earliest read of any unit that is down, so that such reads are spread out
}

// noteResponse records a response that arrived within the timeout.
func (s *units) noteResponse(address byte, took time.Duration) {
	u := &s.all[address]
	*u = unit{hasResponded: true, responseTime: decayingMax(u.responseTime, took), lastQueuedAt: u.lastQueuedAt}
}

// noteMiss records a request that got no response. cost is how long it kept other requests off the bus.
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

// readAt returns the earliest time at which a unit that is down may be read while other requests are waiting.
func (s *units) readAt(address byte) time.Duration { return max(s.all[address].nextRead, s.nextRead) }

// noteNoise records that bytes arrived which do not form a frame.
func (s *units) noteNoise(now time.Duration) {
	for i := range s.all {
		if u := &s.all[i]; now < u.cutShortUntil {
			u.needsFullTimeout = true
		}
	}
}
