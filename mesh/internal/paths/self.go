package paths

import (
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/topology"
	"github.com/serialspan/serialspan/mesh/kubespan"
	"github.com/serialspan/serialspan/mesh/roster"
)

// Own is the part of this host's record that tells other members how to reach it.
type Own struct {
	Endpoints  []netip.AddrPort // this host's addresses, best first
	KubeSpan   netip.Addr       // this host's address in its KubeSpan, or zero
	Relay      bool             // this host forwards messages for other members
	HomeRelays []roster.RelayHint
}

// Self determines how other members can reach this host.
type Self struct {
	*base

	// base.mu guards the fields below.
	own             Own
	addrs           []netip.Addr     // the addresses of this host's interfaces
	observed        []netip.AddrPort // the addresses at which other members see us, newest first
	observedChanged time.Duration    // when observed last changed

	homeRelays          []identity.NodeID // the current choice, which may not be in the record yet
	homeRelaysPublished time.Duration     // when own.HomeRelays last changed
}

const (
	// maxObserved is the maximum length of Self.observed.
	maxObserved = 2
	// minObservedInterval is the shortest time between two changes of Self.observed. The limit is needed
	// because behind some NATs, every member sees us at a different address.
	minObservedInterval = time.Minute
)

// Own returns the values that this host's record should contain.
func (s *Self) Own() Own {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.own
}

// addObserved records an address at which a member sees this host. The caller holds mu.
func (s *Self) addObserved(addr netip.AddrPort) {
	if !addr.IsValid() || IsWebSocket(addr) {
		return
	}
	// A link-local address is useless on any other link. A KubeSpan address has its own field in the
	// record.
	if addr.Addr().IsLinkLocalUnicast() || kubespan.IsULA(addr.Addr()) || slices.Contains(s.own.Endpoints, addr) {
		return
	}
	if s.observedChanged > 0 && s.now()-s.observedChanged < minObservedInterval {
		return
	}
	s.observedChanged = s.now()
	s.observed = append([]netip.AddrPort{addr}, s.observed...)
	s.observed = s.observed[:min(len(s.observed), maxObserved)]
	s.relaysChanged = true // we are behind a NAT, so a member in our KubeSpan may now be a home relay
	s.refreshAddresses()
}

// SeenAt records an address at which a member sees this host.
func (s *Self) SeenAt(addr netip.AddrPort) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.addObserved(addr)
}

// isAcrossNAT reports whether a NAT lies between us and a member that sees us at this address. A NAT
// may drop its mapping when the path is idle.
func (s *Self) isAcrossNAT(seen netip.AddrPort) bool {
	a := seen.Addr()
	isOnThisHost := slices.Contains(s.addrs, a) || a.IsLoopback() || a.IsLinkLocalUnicast()
	return !isOnThisHost && !slices.Contains(s.cfg.Advertise, seen)
}

// refreshAddresses updates this host's addresses, and reports a change to Config.OnOwn. The caller
// holds mu.
func (s *Self) refreshAddresses() {
	if all := s.findAddresses(); !slices.Equal(all, s.own.Endpoints) {
		s.own.Endpoints = all
		s.callLater(s.cfg.OnOwn)
	}
}

// findAddresses returns the addresses at which other members may reach this host, best first.
// Config.Advertise comes first, then the addresses of the interfaces, and then the addresses that other
// members have observed.
func (s *Self) findAddresses() []netip.AddrPort {
	addrs, err := s.cfg.Addresses()
	if err != nil {
		s.log.Warn("own addresses unknown", "err", err)
	}
	s.addrs = addrs

	var all []netip.AddrPort
	add := func(e netip.AddrPort, limit int) {
		if e.IsValid() && !slices.Contains(all, e) && len(all) < limit {
			all = append(all, e)
		}
	}

	for _, e := range s.cfg.Advertise {
		add(e, roster.MaxEndpoints)
	}
	if listen := s.cfg.Socket.LocalAddr(); !listen.Addr().IsUnspecified() {
		add(listen, roster.MaxEndpoints)
	} else {
		for _, a := range addrs {
			// Leave room for the observed addresses. They are often the only ones that work from
			// outside.
			add(netip.AddrPortFrom(a, listen.Port()), roster.MaxEndpoints-len(s.observed))
		}
	}
	for _, e := range s.observed {
		add(e, roster.MaxEndpoints)
	}
	return all
}

// isOwn reports whether a is the address of our socket on any interface of this host, including virtual
// interfaces.
func (s *Self) isOwn(a netip.AddrPort) bool {
	listen, addr := s.cfg.Socket.LocalAddr(), a.Addr().WithZone("")
	if a.Port() != listen.Port() {
		return false
	}
	if own, err := s.cfg.Addresses(); err != nil || addr == listen.Addr() || slices.Contains(own, addr) {
		return true
	}
	host, err := net.InterfaceAddrs()
	return err != nil || slices.ContainsFunc(host, func(h net.Addr) bool {
		n, ok := h.(*net.IPNet)
		return ok && n.IP.Equal(addr.AsSlice())
	})
}

// minHomeRelaysInterval is the shortest time between two changes of the home relays in our record.
const minHomeRelaysInterval = time.Minute

// publishHomeRelays puts the chosen home relays into our record, if they have changed. The caller
// holds mu.
func (s *Self) publishHomeRelays() {
	if len(s.homeRelays) == 0 && s.view.Load().Uplink != topology.Connected {
		// Keep the old entries while the hub is unreachable. Otherwise, each restart of the hub would
		// make every site gossip two new records.
		return
	}

	hints := make([]roster.RelayHint, 0, roster.MaxHomeRelays)
	added := false
	for _, id := range s.homeRelays {
		hints = append(hints, roster.HintOf(id))
		added = added || !slices.Contains(s.own.HomeRelays, roster.HintOf(id))
	}

	same := !added && len(hints) == len(s.own.HomeRelays) // their order does not matter
	isTooSoon := s.homeRelaysPublished > 0 && s.now()-s.homeRelaysPublished < minHomeRelaysInterval
	if same || isTooSoon {
		return
	}

	s.homeRelaysPublished = s.now()
	s.own.HomeRelays = hints
	s.callLater(s.cfg.OnOwn)
}

// LeavesSearchToRelay reports whether this host is metered and has a path to a home relay. Such a host
// can leave the search for missing members to the relay, and learns the results through gossip.
func (s *Self) LeavesSearchToRelay() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cfg.Metered && len(s.homeRelays) > 0
}

// sharedSpace is the address range of carrier-grade NAT (RFC 6598).
var sharedSpace = netip.MustParsePrefix("100.64.0.0/10")

// IsPublic reports whether hosts on the internet can reach an address, unless a firewall blocks them.
func IsPublic(a netip.Addr) bool {
	return a.IsGlobalUnicast() && !a.IsPrivate() && !sharedSpace.Contains(a)
}

// virtualPrefixes lists the name prefixes of interfaces through which no other host reaches this one.
// These are the bridges and veth pairs of containers and virtual machines, pod networks, and the tunnels
// of other programs, such as KubeSpan.
var virtualPrefixes = []string{
	"docker", "veth", "cni", "flannel", "cali", "cilium", "lxc", "kube-", "kubespan", "siderolink",
	"virbr", "vnet", "lxdbr", "podman", "nerdctl", "weave", "tailscale", "wg", "tun", "tap", "zt", "dummy",
}

// dockerBridge matches the bridge of a Docker network. Other bridges, such as OpenWrt's br-lan, are real LANs.
var dockerBridge = regexp.MustCompile(`^br-[0-9a-f]{12}$`)

// IsVirtual reports whether name is the name of a virtual network interface, through which no other host
// reaches this one.
func IsVirtual(name string) bool {
	return dockerBridge.MatchString(name) || slices.ContainsFunc(virtualPrefixes, func(p string) bool { return strings.HasPrefix(name, p) })
}

// InterfaceAddresses returns the unicast addresses of the interfaces that are up. It skips loopback,
// virtual and point-to-point interfaces. It also skips link-local addresses, because they need a zone,
// which has no meaning on a different host.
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
			continue // the interface has just been removed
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
