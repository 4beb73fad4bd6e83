package peering

import (
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// silenceLimitDeparted is how long an abandoned member may be silent before its path is dropped without a probe.
// It is longer than the pause between two calls of Check for a member that is wrongly taken for dead.
const silenceLimitDeparted = 15 * time.Second

// isAbandoned reports whether the member is gone, and no session waits for it.
func (p *peer) isAbandoned() bool { return p.isDeparted && !p.inUse }

// SetDeparted says whether a member is known to be gone. Then only an open session makes this node search
// for it. Otherwise each retransmission of QUIC and WireGuard would prolong the search, for minutes in all.
// Its probes are still answered and returned, so a member that comes back gets a path.
func (m *Machine) SetDeparted(id identity.NodeID, isDeparted bool) {
	if p, ok := m.touch(id); ok {
		p.isDeparted = isDeparted
	}
}
