package peering

import (
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// SetDistant records whether a member is distant, which means that this host needs it only occasionally.
// While a distant member has no open session, the Machine does not search for a better path to it. It
// also sends no join handshakes to the member if the member is behind a NAT.
func (m *Machine) SetDistant(now time.Duration, id identity.NodeID, distant bool) {
	p, ok := m.peers[id]
	if !ok || p.isDistant == distant {
		return
	}
	p.isDistant = distant
	if !distant && !p.path.IsZero() && p.mayHaveBetter() {
		p.scheduleUpgrade(now)
		m.touched[id] = struct{}{}
	}
}

// isDistantAndIdle reports whether the member is distant and has no open session.
func (p *peer) isDistantAndIdle() bool { return p.isDistant && !p.inUse }
