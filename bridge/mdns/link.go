package mdns

import (
	"net"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// link is a network interface with multicast.
type link struct {
	name     string
	index    int
	prefixes []netip.Prefix // this host's IPv4 addresses on the link; at least one
	isTunnel bool
}

// linkOf returns an interface as a link. ok is false if it has no multicast or no IPv4 address.
func linkOf(i net.Interface) (l link, ok bool) {
	if i.Flags&net.FlagUp == 0 || i.Flags&net.FlagMulticast == 0 || i.Flags&net.FlagLoopback != 0 {
		return l, false
	}
	l = link{name: i.Name, index: i.Index, isTunnel: i.Flags&net.FlagPointToPoint != 0}
	addresses, _ := i.Addrs() // empty if the interface has disappeared
	for _, address := range addresses {
		if prefix, err := netip.ParsePrefix(address.String()); err == nil && prefix.Addr().Is4() {
			l.prefixes = append(l.prefixes, prefix)
		}
	}
	return l, len(l.prefixes) > 0
}

func (l link) has(address netip.Addr) bool {
	return slices.ContainsFunc(l.prefixes, func(p netip.Prefix) bool { return p.Addr() == address })
}

// dockerBridge matches the bridge of a Docker network. Other bridges, such as OpenWrt's br-lan, are real LANs.
var dockerBridge = regexp.MustCompile(`^br-[0-9a-f]{12}$`)

// isLAN reports whether the link is neither a tunnel nor a network of containers or virtual machines.
func (l link) isLAN() bool {
	return !l.isTunnel && !dockerBridge.MatchString(l.name) && !slices.ContainsFunc([]string{"docker", "hassio", "podman", "cni", "virbr", "lxcbr", "lxdbr"},
		func(prefix string) bool { return strings.HasPrefix(l.name, prefix) })
}

// mainLink returns the link whose address is announced to programs on this host. That is the link named
// defaultRoute, or else the first LAN, or else the first link. links must not be empty.
func mainLink(links []link, defaultRoute string) link {
	at := slices.IndexFunc(links, func(l link) bool { return l.name == defaultRoute && !l.isTunnel })
	if at < 0 {
		at = slices.IndexFunc(links, link.isLAN)
	}
	return links[max(at, 0)]
}

// defaultRoute returns the interface of the IPv4 default route, or "" if there is none.
func defaultRoute() (name string) {
	table, _ := os.ReadFile("/proc/net/route") // the table is empty if /proc is unavailable
	best := 0
	for row := range strings.Lines(string(table)) {
		const iface, metric, mask = 0, 6, 7 // columns
		if f := strings.Fields(row); len(f) > mask && f[mask] == "00000000" {
			if n, err := strconv.Atoi(f[metric]); err == nil && (name == "" || n < best) {
				name = f[iface]
				best = n
			}
		}
	}
	return name
}

// batch is a group of services that are announced on one link with the same address.
type batch struct {
	services []Service
	address  netip.Addr
	// loopback is true if programs on this host get a copy of the messages. Those programs receive the
	// copies from all links, and Home Assistant reloads a device whenever its address changes. So each
	// service is looped back on only one link.
	loopback bool
}

// batches selects the services that are announced on l, and groups them by address.
func (l link) batches(all []Service, main link) []batch {
	anywhere := batch{address: l.prefixes[0].Addr(), loopback: l.index == main.index}
	if first := main.prefixes[0].Addr(); l.prefixes[0].Contains(first) {
		anywhere.address = first // two links in the same network, such as Ethernet and Wi-Fi
	}
	out := []batch{anywhere}
	for _, s := range all {
		switch {
		case !s.Address.IsValid():
			out[0].services = append(out[0].services, s)
		case l.has(s.Address):
			at := slices.IndexFunc(out, func(b batch) bool { return b.address == s.Address && b.loopback })
			if at < 0 {
				at, out = len(out), append(out, batch{address: s.Address, loopback: true})
			}
			out[at].services = append(out[at].services, s)
		}
	}
	return out
}
