package consumer

import (
	"time"

	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
)

const (
	// ShortestTimeout is the shortest timeout of common Modbus programs that never flush, that of libmodbus.
	ShortestTimeout = 500 * time.Millisecond
	// TypicalTimeout is slightly less than the timeout of most Modbus programs, which is 1 s.
	TypicalTimeout = 900 * time.Millisecond
	// tcpReadLimit is how long a read from a Modbus TCP client may wait for its turn on the bus.
	tcpReadLimit = 10 * time.Second
	// sendLimit caps every default wait for a turn on the bus. It equals session.MaxAnswerWithin.
	sendLimit = time.Minute
	// slack allows for delays in the network and the agents, in addition to the measured round trip.
	slack = 500 * time.Millisecond
)

// Way says how a program receives its responses.
type Way uint8

// The values of Way.
const (
	Stream   Way = iota // RTU, where a response cannot be taken back once it is written
	PTY                 // RTU on a PTY, where a Handover checks whether the program is still waiting
	Numbered            // Modbus TCP
)

// Bus holds what a consumer knows about a bus. The zero value uses the defaults.
type Bus struct {
	modbus.Config
	RoundTrip time.Duration // network round trip to the bus's owner
	// AnswerWithin is the user's limit for the total time of a request. 0 selects the default deadlines.
	AnswerWithin time.Duration
}

// Deadlines returns two deadlines, both measured from the moment at which the program sent the request.
//
// The request reaches the bus before send or not at all, which protects the unit from a late write. The response
// reaches the program before response or not at all, which protects an RTU program from a late value.
func (b Bus) Deadlines(way Way, request []byte) (send, response time.Duration) {
	switch isRead := modbus.IsRead(request); {
	case b.AnswerWithin > 0:
		return b.AnswerWithin, b.AnswerWithin
	case way == Stream:
		return TypicalTimeout, TypicalTimeout + b.WireTime(modbus.ExpectedResponseSize(request))
	case !isRead:
		send = TypicalTimeout
	case way == PTY:
		send = b.LateLimit() + slack // an earlier, unanswered request can block the read for this long
	default:
		send = tcpReadLimit
	}

	if b.Server { // the request in flight may need a whole timeout
		send += b.ResponseTimeout()
	}
	send = min(send, sendLimit)
	return send, send + b.ResponseTimeout() + b.WireTime(len(request)+modbus.ExpectedResponseSize(request)) + b.RoundTrip + slack
}

// Arrival returns the time within which a request must reach the owner. That is normally the send deadline. It is
// shorter for a write to a Modbus TCP server, which may wait for the request in flight but must not wait for the end
// of an outage.
func (b Bus) Arrival(way Way, request []byte) time.Duration {
	if b.AnswerWithin == 0 && !modbus.IsRead(request) {
		return TypicalTimeout
	}
	send, _ := b.Deadlines(way, request)
	return send
}
