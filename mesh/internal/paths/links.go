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

// WideLinks returns the networks of this host's own links that carry the longest datagram in one
// packet. Tunnels of others do not count: their MTU says little about the way below them.
func WideLinks() (all []netip.Prefix) {
	const headers = 40 + 8 // IPv6 and UDP
	longest := headers + tunnel.WireSize(identity.NodeIDLen+tunnel.WireSize(quicnet.PacketSize))
	interfaces, _ := net.Interfaces() // after an error all long datagrams are cut, which always works
	for _, i := range interfaces {
		if i.Flags&net.FlagUp == 0 || i.Flags&net.FlagPointToPoint != 0 || IsVirtual(i.Name) || i.MTU < longest {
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

// cuts reports whether long datagrams go to a member in halves on a route; mu is held.
func (p *Paths) cuts(id identity.NodeID, r peering.Route) bool {
	if member := p.peers[id]; member == nil || !member.joinsHalves {
		return false
	}
	if !r.Remote.IsValid() || p.cfg.Links == nil {
		return true
	}
	if now := p.now(); now >= p.links.until {
		p.links = links{p.cfg.Links(), now + linksLife}
	}
	addr := r.Remote.Addr().WithZone("")
	return !slices.ContainsFunc(p.links.prefixes, func(link netip.Prefix) bool { return link.Contains(addr) })
}

// setRoute tells the tunnel the route to a member; mu is held.
func (p *Paths) setRoute(id identity.NodeID, r peering.Route) {
	p.tunnel.SetHalves(id, p.cuts(id, r))
	p.tunnel.SetRoute(id, r)
}
