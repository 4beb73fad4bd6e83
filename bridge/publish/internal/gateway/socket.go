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

// stateLocked returns the state of the socket. An in-memory connection reports its state itself. mu is held.
func (p *Port) stateLocked() socketState {
	c, ok := p.conn.(interface{ Unacknowledged() int })
	if !ok {
		if info, isKnown := askKernel(p.conn); isKnown {
			return p.reports.stateAfter(info, p.sent)
		}
		return socketState{}
	}

	state := socketState{unacked: int(min(uint64(c.Unacknowledged()), p.sent))}
	if c, ok := p.conn.(interface{ Silence() time.Duration }); ok {
		state.silence = c.Silence()
		state.knowsSilence = true
	}
	return state
}

// backsOffFreely reports whether the pause between conn's retransmissions can grow to minutes, as it does before Linux
// 6.15. An in-memory connection reports that itself.
func backsOffFreely(conn net.Conn) bool {
	if c, ok := conn.(interface{ BacksOffFreely() bool }); ok {
		return c.BacksOffFreely()
	}
	return lacksMaxBackoff(conn)
}

// setLinger calls SetLinger if conn has that method. Other sockets do not need it, because they deliver
// each write immediately.
func setLinger(conn net.Conn, seconds int) {
	if tcp, ok := conn.(interface{ SetLinger(int) error }); ok {
		_ = tcp.SetLinger(seconds) // fails only if the connection is closed
	}
}
