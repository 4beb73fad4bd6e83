package age

import "time"

// roundTripPeriod is half of the time for which a round trip counts as recent.
const roundTripPeriod = 150 * time.Second

// sessionMemory is what the sessions of one Clock have learnt for their successors. Clock.mu guards it.
type sessionMemory struct {
	// The shortest round trips of the current period and of the one before it; 0 if there was none.
	current, previous time.Duration
	periodBegan       time.Time
	pongAt            time.Time // when a session last measured a round trip itself

	excusedAt time.Time // zero if no wait was excused
	isDated   bool      // the owner of the latest stream checks dates
}

// NoteRoundTrip records a round trip to the owner, and returns the shortest of the last five minutes at most. It
// ignores 0, which means unknown.
func (c *Clock) NoteRoundTrip(d time.Duration) (shortest time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()

	m := &c.memory
	switch elapsed := time.Since(m.periodBegan); {
	case elapsed >= 2*roundTripPeriod:
		m.previous, m.current = 0, 0
		m.periodBegan = time.Now()
	case elapsed >= roundTripPeriod:
		m.previous, m.current = m.current, 0
		m.periodBegan = m.periodBegan.Add(roundTripPeriod)
	}

	m.current = shorter(m.current, d)
	return shorter(m.current, m.previous)
}

// NotePong is like NoteRoundTrip, for a round trip that a session has measured with a PING. Here 0 is a
// measurement, because a PONG can arrive before a coarse clock has advanced.
func (c *Clock) NotePong(d time.Duration) (shortest time.Duration) {
	shortest = c.NoteRoundTrip(max(d, time.Nanosecond))

	c.mu.Lock()
	defer c.mu.Unlock()
	c.memory.pongAt = time.Now()
	return shortest
}

// HasRecentPong reports whether a round trip from NotePong certainly still counts for the shortest one.
func (c *Clock) HasRecentPong() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Since(c.memory.pongAt) < roundTripPeriod
}

// shorter returns the shorter of two round trips, of which 0 is unknown.
func shorter(a, b time.Duration) time.Duration {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// NoteDating records whether the owner of a new stream checks dates.
func (c *Clock) NoteDating(isDated bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.memory.isDated = isDated
}

// IsDated reports whether the owner of the latest stream checks dates. It is false before the first stream.
func (c *Clock) IsDated() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.memory.isDated
}

// Excuse records that the bytes which are waiting for a session are at most as old as ago. They have waited for a
// busy device, or for a turn that the user has asked for.
func (c *Clock) Excuse(ago time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.memory.excusedAt = later(c.memory.excusedAt, c.advanceLocked().Add(-ago))
}

// SinceExcused returns the greatest age that waiting bytes can have. ok is false if Excuse was never called.
func (c *Clock) SinceExcused() (ago time.Duration, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	at := c.memory.excusedAt
	if at.IsZero() {
		return 0, false
	}
	return c.sinceLocked(at), true
}
