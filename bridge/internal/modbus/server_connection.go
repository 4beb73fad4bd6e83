package modbus

import "time"

const (
	// stuckAfter is how long a server may be silent on a connection although it is asked. Some keep a
	// connection open and serve only a new one.
	stuckAfter = 20 * time.Second
	// closeTime is how long after an answer a server may take to close. The next connection is then open
	// within reopenTime after the answer.
	closeTime, reopenTime = 400 * time.Millisecond, time.Second
	// steadyTime is how long a server must have answered on a connection until its close is not expected.
	steadyTime = time.Minute
)

// connection knows when the connection to a server is of no more use, and when the server may close it.
type connection struct {
	openedAt                        time.Duration
	responses                       int
	firstResponseAt, lastResponseAt time.Duration // of these answers
	misses                          int           // requests that were given up since the last answer
	missesSince                     time.Duration // the begin of the first of them
	needsRedial                     bool          // the server must be dialled again
	hasMissed                       bool          // any request was given up
	isBehind                        bool          // a buffered response has come since the last answer; see checkMisfit

	closesAfterResponse bool // the server has closed a connection right after an answer
	isOneShot           bool // it has closed the last one so, and after its only answer
	isWriteWaiting      bool // a write waits for the close, and the answer to a read would prolong that
}

// freeAt returns from when on a request will not meet a close. Only a write needs to wait for that, since a read
// is sent again.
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

// reopen begins the next connection. byServer: the agent has not ended the last one.
func (c *connection) reopen(now time.Duration, byServer bool) {
	hasClosed := byServer && c.responses > 0 && now < c.lastResponseAt+reopenTime
	*c = connection{openedAt: now, closesAfterResponse: c.closesAfterResponse || hasClosed, isOneShot: hasClosed && c.responses == 1}
}
