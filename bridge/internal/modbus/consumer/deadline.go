package consumer

import (
	"time"

	"github.com/serialspan/serialspan/bridge/internal/modbus"
)

const (
	// TypicalTimeout is a little less than the timeout of most Modbus programs, which is 1 s.
	TypicalTimeout = 900 * time.Millisecond
	// tcpReadLimit is how long a read by Modbus TCP waits for its turn.
	tcpReadLimit = 10 * time.Second
	// sendLimit bounds all waits for a turn, as session.MaxAnswerWithin does.
	sendLimit = time.Minute
	// slack is for the network and the agents, beyond the measured round trip.
	slack = 500 * time.Millisecond
)

// Way is how a program gets its answers.
type Way uint8

// The ways of a program.
const (
	Stream   Way = iota // RTU, and an answer cannot be taken back
	PTY                 // RTU, and a Handover sees whether the program still waits
	Numbered            // Modbus TCP
)

// Bus is what a consumer knows of a bus. The zero value has the defaults.
type Bus struct {
	modbus.Config
	RoundTrip time.Duration // to its owner
	// AnswerWithin is the user's limit for all of a request. 0: the defaults.
	AnswerWithin time.Duration
	// IsOldOwner says that the owner runs 0.2.0. It reports a silent unit too late for libmodbus, and the
	// clients of a port take no turns there. So a Modbus TCP request gets Patience for all.
	IsOldOwner bool
}

// Deadlines returns two times since the program has sent a request. The request reaches the wire before
// send, or never: that protects the unit from a late write. Its answer reaches the program before answer,
// or never: that protects an RTU program from a late value.
func (b Bus) Deadlines(way Way, request []byte) (send, response time.Duration) {
	switch isRead := modbus.IsRead(request); {
	case b.AnswerWithin > 0:
		return b.AnswerWithin, b.AnswerWithin
	case way == Numbered && b.IsOldOwner:
		return TypicalTimeout, TypicalTimeout
	case way == Stream:
		return TypicalTimeout, TypicalTimeout + b.WireTime(modbus.ExpectedResponseSize(request))
	case !isRead:
		send = TypicalTimeout
	case way == PTY:
		send = b.LateLimit() + slack // an answer that may still come holds the read back for that long
	default:
		send = tcpReadLimit
	}
	if b.Server { // the request under way may take a whole timeout
		send += b.AnswerTimeout()
	}
	send = min(send, sendLimit)
	return send, send + b.AnswerTimeout() + b.WireTime(len(request)+modbus.ExpectedResponseSize(request)) + b.RoundTrip + slack
}

// Arrival returns the time within which a request must reach the owner. Only a write to a Modbus TCP server
// has less time for that than for the wire: it may wait for the request under way, but not for an outage.
func (b Bus) Arrival(way Way, request []byte) time.Duration {
	if b.AnswerWithin == 0 && !modbus.IsRead(request) {
		return TypicalTimeout
	}
	send, _ := b.Deadlines(way, request)
	return send
}
