package lab

import (
	"fmt"
	"net/netip"
	"os"
	"testing"
)

// NewLink creates hosts on a single Ethernet segment without a router. They get addresses in 10.93.0.0/24 and IPv6
// link-local addresses. It skips the test without root.
func NewLink(tb testing.TB, names ...string) *Network {
	tb.Helper()
	NeedRoot(tb)
	sweep(tb)

	prefix := fmt.Sprintf("%s%d-%d-", namePrefix, os.Getpid(), networks.Add(1))
	n := &Network{prefix: prefix, router: prefix + "switch", hosts: map[string]*Host{}}
	addNamespace(tb, n.router)
	ip(tb, "-n", n.router, "link", "add", "br0", "type", "bridge")
	ip(tb, "-n", n.router, "link", "set", "br0", "up")

	for i, name := range names {
		h := &Host{Name: name, Addr: netip.AddrFrom4([4]byte{10, 93, 0, byte(i + 1)}), tb: tb, namespace: prefix + name}
		port := "to-" + name
		addNamespace(tb, h.namespace)
		ip(tb, "-n", h.namespace, "link", "add", "eth0", "type", "veth", "peer", "name", port, "netns", n.router)
		ip(tb, "-n", n.router, "link", "set", port, "master", "br0")
		ip(tb, "-n", n.router, "link", "set", port, "up")
		ip(tb, "-n", h.namespace, "address", "add", h.Addr.String()+"/24", "dev", "eth0")
		ip(tb, "-n", h.namespace, "link", "set", "eth0", "up")
		n.hosts[name] = h
	}
	return n
}

// AddLink connects hosts with an additional bridged Ethernet segment. Each host in addresses gets an interface
// named device, with the given address.
func (n *Network) AddLink(tb testing.TB, device string, addresses map[string]netip.Prefix) {
	tb.Helper()
	bridge := "br-" + device
	ip(tb, "-n", n.router, "link", "add", bridge, "type", "bridge")
	ip(tb, "-n", n.router, "link", "set", bridge, "up")
	number := 0
	for name, address := range addresses {
		h, port := n.Host(name), fmt.Sprintf("%s%d", device, number)
		number++
		ip(tb, "-n", h.namespace, "link", "add", device, "type", "veth", "peer", "name", port, "netns", n.router)
		ip(tb, "-n", n.router, "link", "set", port, "master", bridge)
		ip(tb, "-n", n.router, "link", "set", port, "up")
		// nodad skips duplicate address detection, so the address is usable immediately.
		ip(tb, "-n", h.namespace, "address", "add", address.String(), "dev", device, "nodad")
		ip(tb, "-n", h.namespace, "link", "set", device, "up")
	}
}
