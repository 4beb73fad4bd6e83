package modbus

import (
	"math"
	"time"
)

// Never stands for a time that is never reached.
const Never = time.Duration(math.MaxInt64)

// MinClientTimeout is slightly less than the shortest timeout among common clients, which is that of libmodbus. If a
// client sends another request or closes sooner than this after a request, it has not timed out.
const MinClientTimeout = 450 * time.Millisecond

const (
	defaultTimeout = time.Second
	// serverTimeout is the default timeout for a Modbus TCP server. Inverters need several seconds to respond.
	serverTimeout = 10 * time.Second
	// minFramePause is the silence between frames that the standard requires above 19,200 bit/s.
	minFramePause = 1750 * time.Microsecond
	// maxPauseInFrame is the longest pause that can occur within a frame. An FTDI chip delivers bytes every 16 ms.
	maxPauseInFrame = 20 * time.Millisecond
	// settleTime is how long the bus stays silent after a damaged response, so that the rest of the response can
	// arrive. It also gives units time to execute a broadcast.
	settleTime = 100 * time.Millisecond
	// lateTimeouts is the number of timeout periods after a request during which its response may still arrive.
	lateTimeouts = 3
)

// Config describes a bus. The zero value works.
type Config struct {
	Baud     int           // bit/s; 0 means that transmission takes no time
	Timeout  time.Duration // from the end of a request to the start of its response; see ResponseTimeout for 0
	Pause    time.Duration // silence before a request; at least 3.5 characters and 1.75 ms
	Echo     bool          // the adapter echoes each request before the response
	UnitZero bool          // unit 0 is an ordinary unit, and there are no broadcasts
	// Server is true if the device is a Modbus TCP server, and implies UnitZero. The bus then waits for the full
	// timeout, unless the unit is down or the client has abandoned its read.
	Server bool
}

// ResponseTimeout returns Timeout or its default, which is 1 s, and 10 s for a Server.
func (c Config) ResponseTimeout() time.Duration {
	switch {
	case c.Timeout > 0:
		return c.Timeout
	case c.Server:
		return serverTimeout
	}
	return defaultTimeout
}

// LateLimit returns how long after a request the bus still expects a late response.
func (c Config) LateLimit() time.Duration { return lateTimeouts * c.ResponseTimeout() }

// IsBroadcast reports whether a request is addressed to all units, and so gets no response.
func (c Config) IsBroadcast(request []byte) bool {
	return request[0] == broadcast && !c.UnitZero && !c.Server
}

// WireTime returns the time needed to transmit n bytes. The standard uses 11 bits for each character.
func (c Config) WireTime(n int) time.Duration {
	if c.Baud <= 0 {
		return 0
	}
	return time.Duration(n) * 11 * time.Second / time.Duration(c.Baud)
}

func (c Config) pauseBeforeRequest() time.Duration {
	return max(c.Pause, c.WireTime(7)/2, minFramePause)
}

// frameEndSilence returns the length of the silence that marks the end of a frame.
func (c Config) frameEndSilence() time.Duration { return max(c.WireTime(7)/2, maxPauseInFrame) }
