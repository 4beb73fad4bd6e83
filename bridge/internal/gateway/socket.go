package gateway

import (
	"net"
	"time"
)

// socketState is what the kernel knows about a connection.
type socketState struct {
	unacked      int           // written bytes that have not reached the gateway yet
	isFull       bool          // the gateway's TCP window is closed
	isInFlight   bool          // the kernel has sent some of the unacknowledged bytes
	isProbing    bool          // a keepalive or a probe of the closed window has had no response yet
	silence      time.Duration // the time since the gateway last sent data or an acknowledgement
	knowsSilence bool
}

// isPausing reports whether bytes are waiting for a gateway that responds, but has no room for them.
func (s socketState) isPausing() bool { return s.unacked > 0 && s.isFull && !s.isProbing }

// isBlocked reports whether the kernel cannot send the waiting bytes, because the gateway has no room or there is no
// route to it, and its probes get no response.
func (s socketState) isBlocked() bool { return s.unacked > 0 && !s.isInFlight && s.isProbing }

// stateOf returns the state of conn, to which sent bytes have been written. An in-memory connection reports its
// state itself.
func stateOf(conn net.Conn, sent uint64) socketState {
	c, ok := conn.(interface{ Unacknowledged() int })
	if !ok {
		return askKernel(conn, sent)
	}

	state := socketState{unacked: int(min(uint64(c.Unacknowledged()), sent))}
	if c, ok := conn.(interface{ Silence() time.Duration }); ok {
		state.silence = c.Silence()
		state.knowsSilence = true
	}
	return state
}

// setLinger calls SetLinger if conn has that method. Other sockets do not need it, because they deliver
// each write immediately.
func setLinger(conn net.Conn, seconds int) {
	if tcp, ok := conn.(interface{ SetLinger(int) error }); ok {
		_ = tcp.SetLinger(seconds) // fails only if the connection is closed
	}
}
