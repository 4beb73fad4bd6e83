package peering

import "github.com/serialspan/serialspan/mesh/identity"

// SetDeparted says whether a member is known to be gone. Then only an open session makes this node search
// for it. Otherwise each retransmission of QUIC and WireGuard would prolong the search, for minutes in all.
// Its probes are still answered and returned, so a member that comes back gets a path.
func (m *Machine) SetDeparted(id identity.NodeID, isDeparted bool) {
	if p, ok := m.touch(id); ok {
		p.isDeparted = isDeparted
	}
}
