package peering

import (
	"net/netip"

	"github.com/serialspan/serialspan/mesh/identity"
)

// Route is a way to a member: direct to an address, through the KubeSpan that both are
// in, through a WebSocket, or through a relay. The zero value is no route. It is comparable.
type Route struct {
	Remote netip.AddrPort  // where to send; invalid if Via is set
	Local  netip.Addr      // which of our addresses to send from; invalid: any
	Via    identity.NodeID // the member that relays; zero: none
	// KubeSpan: Remote is the member's address in our KubeSpan. Datagrams go there
	// without our WireGuard tunnel.
	KubeSpan bool
}

// rank orders the kinds of route: 0 is the best.
func (r Route) rank() int {
	switch {
	case r.KubeSpan:
		return 0
	case r.IsWebSocket():
		return 2
	case r.IsRelay():
		return 3
	}
	return 1
}

// better reports whether r is of a better kind than other.
func (r Route) better(other Route) bool { return r.rank() < other.rank() }

// IsZero reports whether r is no route.
func (r Route) IsZero() bool { return !r.Remote.IsValid() && r.Via.IsZero() }

// IsRelay reports whether r leads through a relay.
func (r Route) IsRelay() bool { return !r.Via.IsZero() }

// same reports whether r and other are the same route; Local is ignored.
func (r Route) same(other Route) bool {
	return r.Remote == other.Remote && r.Via == other.Via && r.KubeSpan == other.KubeSpan
}

// String names the route for people: the remote address and port, or the relay.
func (r Route) String() string {
	switch {
	case r.IsRelay():
		return "via " + r.Via.Short()
	case r.IsZero():
		return "none"
	case r.IsWebSocket():
		return "websocket"
	}
	return r.Remote.String()
}
