package peering

import (
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// silenceLimitDeparted is how long an abandoned member may be silent before its path is dropped without
// a probe. It is longer than the interval between two calls of Check for a member that was wrongly
// declared dead.
const silenceLimitDeparted = 15 * time.Second

// isAbandoned reports whether the member is gone and has no open session.
func (p *peer) isAbandoned() bool { return p.isDeparted && !p.inUse }

// SetDeparted records whether a member is known to be gone. This host searches for a departed member
// only while a session with it is open. Otherwise, every QUIC and WireGuard retransmission would extend
// the search, by several minutes in total.
//
// We still respond to the member's probes and probe it in return, so a member that comes back gets a
// path.
func (m *Machine) SetDeparted(id identity.NodeID, isDeparted bool) {
	if p, ok := m.touch(id); ok {
		p.isDeparted = isDeparted
	}
}
