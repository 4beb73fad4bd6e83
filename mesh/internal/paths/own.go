package paths

import (
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/kubespan"
	"github.com/serialspan/serialspan/mesh/roster"
)

// Own is what this node's record says of how to reach it.
type Own struct {
	Endpoints  []netip.AddrPort // best first
	KubeSpan   netip.Addr       // zero: none
	Relay      bool             // it passes messages on for others
	HomeRelays []roster.RelayHint
}

// own is Own and what it is made of; Paths.mu guards it.
type own struct {
	Own
	addrs  []netip.Addr     // of this host's interfaces
	seen   []netip.AddrPort // where other members see us, newest first
	seenAt time.Duration    // when seen last changed

	homeRelays        []identity.NodeID // as chosen now
	homeRelaysWritten time.Duration     // when HomeRelays last changed
}

const (
	// maxSeen bounds the addresses at which others see us.
	maxSeen = 2
	// seenEvery is how often such an address may change our record. Behind some routers
	// every member sees another one.
	seenEvery = time.Minute
)

// Own returns what the record of this node should say.
func (p *Paths) Own() Own {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.own.Own
}

// seenAt notes the address at which a member sees us; mu is held.
func (p *Paths) seenAt(addr netip.AddrPort) {
	// A link-local address is of no use on another link. That in a KubeSpan has a place
	// of its own in the record.
	if !addr.IsValid() || IsWebSocket(addr) || addr.Addr().IsLinkLocalUnicast() || kubespan.IsULA(addr.Addr()) || slices.Contains(p.own.Endpoints, addr) {
		return
	}
	if p.own.seenAt > 0 && p.now()-p.own.seenAt < seenEvery {
		return
	}
	p.own.seenAt = p.now()
	p.own.seen = append([]netip.AddrPort{addr}, p.own.seen...)
	p.own.seen = p.own.seen[:min(len(p.own.seen), maxSeen)]
	p.relaysChanged = true // a member in our KubeSpan may be beyond that router
	p.lookAtAddresses()
}

// SeenAt notes the address at which a member sees this node.
func (p *Paths) SeenAt(addr netip.AddrPort) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.seenAt(addr)
}

// isAcrossRouter reports whether a member that sees us at this address has a router
// between us and it, which may forget us.
func (p *Paths) isAcrossRouter(seen netip.AddrPort) bool {
	a := seen.Addr()
	return !slices.Contains(p.own.addrs, a) && !a.IsLoopback() && !a.IsLinkLocalUnicast() && !slices.Contains(p.cfg.Advertise, seen)
}

// lookAtAddresses finds out whether our addresses have changed; mu is held.
func (p *Paths) lookAtAddresses() {
	if all := p.findAddresses(); !slices.Equal(all, p.own.Endpoints) {
		p.own.Endpoints = all
		p.callLater(p.cfg.OnOwn)
	}
}

// findAddresses returns the addresses at which others may reach this node, best first:
// those of Config.Advertise, those of the interfaces, those that others see.
func (p *Paths) findAddresses() []netip.AddrPort {
	addrs, err := p.cfg.Addresses()
	if err != nil {
		p.log.Warn("own addresses unknown", "err", err)
	}
	p.own.addrs = addrs
	var all []netip.AddrPort
	add := func(e netip.AddrPort, most int) {
		if e.IsValid() && !slices.Contains(all, e) && len(all) < most {
			all = append(all, e)
		}
	}
	for _, e := range p.cfg.Advertise {
		add(e, roster.MaxEndpoints)
	}
	if listen := p.cfg.Socket.LocalAddr(); !listen.Addr().IsUnspecified() {
		add(listen, roster.MaxEndpoints)
	} else {
		for _, a := range addrs {
			// Leave room for what others see: it is often the only address that works from
			// outside.
			add(netip.AddrPortFrom(a, listen.Port()), roster.MaxEndpoints-len(p.own.seen))
		}
	}
	for _, e := range p.own.seen {
		add(e, roster.MaxEndpoints)
	}
	return all
}

// sharedSpace are the addresses behind a provider's router (RFC 6598).
var sharedSpace = netip.MustParsePrefix("100.64.0.0/10")

// IsPublic reports whether machines elsewhere can reach an address, unless a firewall is in the
// way.
func IsPublic(a netip.Addr) bool {
	return a.IsGlobalUnicast() && !a.IsPrivate() && !sharedSpace.Contains(a)
}

// virtual are the beginnings of the names of interfaces on which nobody reaches this node
// from outside: bridges and pairs of containers and virtual machines, pod networks, and
// tunnels of others, KubeSpan's among them.
var virtual = []string{
	"docker", "br-", "veth", "cni", "flannel", "cali", "cilium", "lxc", "kube-", "kubespan", "siderolink",
	"virbr", "vnet", "lxdbr", "podman", "nerdctl", "weave", "tailscale", "wg", "tun", "tap", "zt", "dummy",
}

// IsVirtual reports whether nobody outside this host is on a network interface, by its
// name.
func IsVirtual(name string) bool {
	return slices.ContainsFunc(virtual, func(p string) bool { return strings.HasPrefix(name, p) })
}

// InterfaceAddresses returns the unicast addresses of the interfaces that are up. It
// leaves out loopback, virtual and point-to-point interfaces, and link-local addresses:
// they need a zone, which means nothing on another host.
func InterfaceAddresses() ([]netip.Addr, error) {
	interfaces, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	var all []netip.Addr
	for _, i := range interfaces {
		if i.Flags&net.FlagUp == 0 || i.Flags&(net.FlagLoopback|net.FlagPointToPoint) != 0 || IsVirtual(i.Name) {
			continue
		}
		addrs, err := i.Addrs()
		if err != nil {
			continue // the interface has just gone
		}
		for _, a := range addrs {
			if n, ok := a.(*net.IPNet); ok {
				if ip, ok := netip.AddrFromSlice(n.IP); ok && ip.Unmap().IsGlobalUnicast() {
					all = append(all, ip.Unmap())
				}
			}
		}
	}
	return all, nil
}
