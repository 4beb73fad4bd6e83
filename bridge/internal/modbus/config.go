package modbus

import (
	"math"
	"time"
)

// Never is a time that does not come.
const Never = time.Duration(math.MaxInt64)

// LeastPatience is a little less than the shortest timeout of a common client, which is libmodbus. A client
// that asks again or closes sooner after a request still waits for its answer.
const LeastPatience = 450 * time.Millisecond

const (
	defaultTimeout = time.Second
	// serverTimeout is the default for a Modbus TCP server. Inverters take several seconds.
	serverTimeout = 10 * time.Second
	// minFramePause is the standard's silence between frames above 19,200 bit/s.
	minFramePause = 1750 * time.Microsecond
	// maxPauseInFrame is the longest pause within a frame: an FTDI chip passes bytes on every 16 ms.
	maxPauseInFrame = 20 * time.Millisecond
	// settleTime is the silence after a damaged answer, so that its rest can arrive. It also gives
	// units the time to carry out a broadcast.
	settleTime = 100 * time.Millisecond
	// lateTimeouts is for how many timeouts after a request its answer may still come.
	lateTimeouts = 3
)

// Config describes a bus. The zero value works.
type Config struct {
	Baud     int           // bit/s; 0: sending takes no time
	Timeout  time.Duration // from the end of a request to the begin of its answer; 0: see AnswerTimeout
	Pause    time.Duration // silence before a request; at least 3.5 characters and 1.75 ms
	Echo     bool          // the bytes from the bus begin with the request
	UnitZero bool          // unit 0 is an ordinary unit, and there are no broadcasts
	// Server says that the device is a Modbus TCP server. That implies UnitZero. Only the wait for a
	// unit that is down, or for a read that its client has abandoned, ends before its timeout.
	Server bool
}

// AnswerTimeout returns Timeout or its default, which is 1 s, and 10 s for a Server.
func (c Config) AnswerTimeout() time.Duration {
	switch {
	case c.Timeout > 0:
		return c.Timeout
	case c.Server:
		return serverTimeout
	}
	return defaultTimeout
}

// LateLimit returns for how long after a request the bus reckons with its answer.
func (c Config) LateLimit() time.Duration { return lateTimeouts * c.AnswerTimeout() }

// IsBroadcast reports whether a request is for all units, and so gets no answer.
func (c Config) IsBroadcast(request []byte) bool {
	return request[0] == broadcast && !c.UnitZero && !c.Server
}

// WireTime returns how long n bytes take. The standard's characters have 11 bits.
func (c Config) WireTime(n int) time.Duration {
	if c.Baud <= 0 {
		return 0
	}
	return time.Duration(n) * 11 * time.Second / time.Duration(c.Baud)
}

func (c Config) pauseBeforeRequest() time.Duration {
	return max(c.Pause, c.WireTime(7)/2, minFramePause)
}

// frameEndSilence returns the silence after which no more bytes of a frame come.
func (c Config) frameEndSilence() time.Duration { return max(c.WireTime(7)/2, maxPauseInFrame) }
