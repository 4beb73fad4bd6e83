package peering

import (
	"net/netip"

	"github.com/serialspan/serialspan/mesh/identity"
)

// Route is one way to reach a member: directly at an address, through a shared KubeSpan, through a
// WebSocket, or through a relay. The zero value means no route. Routes are comparable.
type Route struct {
	Remote netip.AddrPort  // the destination address; invalid if Via is set
	Local  netip.Addr      // our source address; invalid if any address will do
	Via    identity.NodeID // the relay, or zero if the route has none
	// KubeSpan is true if Remote is the member's address in our KubeSpan. Datagrams on such a route
	// bypass our WireGuard tunnel.
	KubeSpan bool
}

// rank returns the preference for the route's kind. Lower is better.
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

// IsZero reports whether r has neither an address nor a relay.
func (r Route) IsZero() bool { return !r.Remote.IsValid() && r.Via.IsZero() }

// IsRelay reports whether r leads through a relay.
func (r Route) IsRelay() bool { return !r.Via.IsZero() }

// same reports whether r and other are the same route; Local is ignored.
func (r Route) same(other Route) bool {
	return r.Remote == other.Remote && r.Via == other.Via && r.KubeSpan == other.KubeSpan
}

// String describes the route for display, by its remote address and port or by its relay.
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
