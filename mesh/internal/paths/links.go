package paths

import (
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/quicnet"
	"github.com/serialspan/serialspan/mesh/internal/tunnel"
	"github.com/serialspan/serialspan/mesh/peering"
)

// linksLife is how long the result of Config.Links is kept.
const linksLife = 2 * time.Second

// links are the networks to which long datagrams go whole; Paths.mu guards them.
type links struct {
	prefixes []netip.Prefix
	until    time.Duration
}

// longestPacket is the IPv6 packet with a whole QUIC packet that a relay passes on, bytes.
func longestPacket() int {
	return 40 + 8 + tunnel.WireSize(identity.NodeIDLen+tunnel.WireSize(quicnet.PacketSize))
}

// WideLinks returns the networks of this host's own links that carry the longest datagram in one
// packet. Tunnels of others do not count: their MTU says little about the way below them.
func WideLinks() (all []netip.Prefix) {
	interfaces, _ := net.Interfaces() // after an error all long datagrams are cut, which always works
	for _, i := range interfaces {
		if i.Flags&net.FlagUp == 0 || i.Flags&net.FlagPointToPoint != 0 || IsVirtual(i.Name) || i.MTU < longestPacket() {
			continue
		}
		addrs, _ := i.Addrs()
		for _, a := range addrs {
			if prefix, err := netip.ParsePrefix(a.String()); err == nil {
				all = append(all, prefix)
			}
		}
	}
	return all
}

// isNear reports whether a route leads to an address on one of Config.Links, and has no smaller MTU
// of its own; mu is held.
func (p *Paths) isNear(r peering.Route) bool {
	if !r.Remote.IsValid() || p.cfg.Links == nil {
		return false
	}
	if now := p.now(); now >= p.links.until {
		p.links = links{p.cfg.Links(), now + linksLife}
	}
	addr := r.Remote.Addr().WithZone("")
	if !slices.ContainsFunc(p.links.prefixes, func(link netip.Prefix) bool { return link.Contains(addr) }) {
		return false
	}
	if socket, ok := p.cfg.Socket.(mtuSocket); ok {
		mtu, err := socket.PathMTU(r.Remote)
		return err == nil && mtu >= longestPacket()
	}
	return true
}

// noteNear notes whether the member takes us for near on the route of its probe.
func (m *peer) noteNear(r peering.Route, near bool) {
	m.nearAt = slices.DeleteFunc(m.nearAt, func(a netip.AddrPort) bool { return a == r.Remote })
	if near {
		m.nearAt = append(m.nearAt[max(0, len(m.nearAt)+1-peering.MaxCandidates):], r.Remote)
	}
}

// cuts reports whether long datagrams go to a member in halves on a route. They go whole only if both
// ends take each other for near: an address on our link may be that of the member's router. mu is held.
func (p *Paths) cuts(id identity.NodeID, r peering.Route) bool {
	member := p.peers[id]
	return member != nil && member.joinsHalves && !(slices.Contains(member.nearAt, r.Remote) && p.isNear(r))
}

// setRoute tells the tunnel the route to a member; mu is held.
func (p *Paths) setRoute(id identity.NodeID, r peering.Route) {
	p.tunnel.SetHalves(id, p.cuts(id, r))
	p.tunnel.SetRoute(id, r)
}
