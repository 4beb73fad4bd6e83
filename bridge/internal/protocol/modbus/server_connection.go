package modbus

import "time"

const (
	// stuckAfter is how long a server may leave all requests unanswered before the agent reconnects. Some servers
	// keep a connection open, but only serve a new one.
	stuckAfter = 20 * time.Second
	// closeTime is how long after a response a server may close the connection. If it does, the next connection is
	// open within reopenTime of the response.
	closeTime, reopenTime = 400 * time.Millisecond, time.Second
	// steadyTime is how long a server must keep responding on one connection before a close is no longer expected.
	steadyTime = time.Minute
)

// connection tracks the current connection to a server. It decides when the agent must reconnect, and predicts when
// the server will close the connection.
type connection struct {
	openedAt  time.Duration
	responses int
	// firstResponseAt and lastResponseAt are the times of the first and the last response on this connection.
	firstResponseAt, lastResponseAt time.Duration
	misses                          int           // number of requests given up since the last response
	missesSince                     time.Duration // when the first of those requests was sent
	needsRedial                     bool          // the agent must reconnect to the server
	hasMissed                       bool          // a request has been given up on this connection
	isBehind                        bool          // a buffered response has arrived since the last valid one; see checkMisfit

	closesAfterResponse bool // the server has closed a connection right after a response
	isOneShot           bool // the server closed the previous connection right after its only response
	isWriteWaiting      bool // a write is waiting for the close; reads wait too, or they would prolong that wait
}

// freeAt returns the earliest time at which a request can be sent without colliding with a close by the server.
// Normally only a write waits for that time, because a read can be sent again.
func (c *connection) freeAt(request []byte) time.Duration {
	switch {
	case c.needsRedial:
		return Never
	case !c.closesAfterResponse || c.responses == 0 || c.lastResponseAt >= c.firstResponseAt+steadyTime:
		return 0
	}
	c.isWriteWaiting = c.isWriteWaiting || !IsRead(request)
	isAboutToClose := c.isOneShot && c.responses == 1
	if c.isWriteWaiting || isAboutToClose {
		return c.lastResponseAt + closeTime
	}
	return 0
}

func (c *connection) noteRequest(now time.Duration) {
	c.isWriteWaiting = c.isWriteWaiting && now < c.lastResponseAt+closeTime
	if c.misses == 0 {
		c.missesSince = now
	}
}

func (c *connection) noteResponse(at time.Duration) {
	c.responses++
	if c.responses == 1 {
		c.firstResponseAt = at
	}
	c.lastResponseAt = at
	c.misses = 0
	c.missesSince = at
	c.isBehind = false
}

func (c *connection) noteMiss(now time.Duration) {
	c.misses++
	c.hasMissed = true
	isStuck := c.misses >= 2 && now >= c.missesSince+stuckAfter
	c.needsRedial = c.needsRedial || c.isBehind || isStuck
}

// reopen resets the state for a new connection. byServer is true if the agent did not close the previous one.
func (c *connection) reopen(now time.Duration, byServer bool) {
	hasClosed := byServer && c.responses > 0 && now < c.lastResponseAt+reopenTime
	*c = connection{openedAt: now, closesAfterResponse: c.closesAfterResponse || hasClosed, isOneShot: hasClosed && c.responses == 1}
}
