package lab

import (
	"fmt"
	"net/netip"
	"os/exec"
	"strings"
	"testing"
)

// UseIPv6 switches the hosts created by NewNetwork from IPv4 to IPv6. Call it before starting any agents.
func (n *Network) UseIPv6(tb testing.TB) {
	tb.Helper()
	ip(tb, "netns", "exec", n.router, "sysctl", "-qw", "net.ipv6.conf.all.forwarding=1")
	for name, h := range n.hosts {
		link := fmt.Sprintf("fd91:%d::", h.Addr.As4()[2])
		h.Addr = netip.MustParseAddr(link + "2")
		// The router needs a link-local address for neighbour discovery, and its automatic one is still tentative.
		ip(tb, "-n", n.router, "address", "add", "fe80::1/64", "dev", "to-"+name, "nodad")
		ip(tb, "-n", n.router, "address", "add", link+"1/64", "dev", "to-"+name, "nodad")
		h.IP("-4 address flush dev eth0")
		h.IP("address add " + link + "2/64 dev eth0 nodad")
		h.IP("-6 route add default via " + link + "1")
	}
}

// Squeeze limits the MTU of a NewNetwork host's link like a mobile carrier: the router drops larger packets and
// all fragments, and sends no ICMP errors.
func (n *Network) Squeeze(tb testing.TB, host *Host, mtu int) {
	tb.Helper()
	rules := []string{"ip frag-off & 0x3fff != 0 drop", "exthdr frag exists drop", "meta l4proto { icmp, ipv6-icmp } drop"}
	for _, way := range []string{"iifname", "oifname"} {
		rules = append(rules, fmt.Sprintf("%s \"to-%s\" meta length > %d drop", way, host.Name, mtu))
	}
	n.filter(tb, rules...)
	host.IP(fmt.Sprintf("link set eth0 mtu %d", mtu))
}

// Separate makes the router drop all IPv4 and IPv6 packets between two hosts.
func (n *Network) Separate(tb testing.TB, a, b *Host) {
	tb.Helper()
	const rule = "iifname \"to-%s\" oifname \"to-%s\" drop"
	n.filter(tb, fmt.Sprintf(rule, a.Name, b.Name), fmt.Sprintf(rule, b.Name, a.Name))
}

// Count starts counting the IP bytes that the router forwards to and from a host, and returns a function that
// reads the total. It includes packets that a later rule drops.
func (n *Network) Count(tb testing.TB, host *Host) (bytes func() int) {
	tb.Helper()
	table, _ := n.filter(tb, fmt.Sprintf("iifname \"to-%s\" counter", host.Name), fmt.Sprintf("oifname \"to-%s\" counter", host.Name))
	return func() (sum int) {
		tb.Helper()
		out, err := exec.Command("ip", "netns", "exec", n.router, "nft", "list table "+table).Output()
		counters := strings.Split(string(out), " bytes ")[1:]
		if err != nil || len(counters) != 2 {
			tb.Fatalf("count the bytes of %s: %v: %s", host.Name, err, out)
		}

		for _, text := range counters {
			var one int
			if _, err := fmt.Sscan(text, &one); err != nil {
				tb.Fatalf("count the bytes of %s: %v: %s", host.Name, err, out)
			}
			sum += one
		}
		return sum
	}
}

// Renumber moves a host to the next IPv4 address. For a host created by AddSite, it changes the NAT router's
// public address instead, which clears the router's flows.
func (h *Host) Renumber(tb testing.TB) {
	tb.Helper()
	namespace, device, addr := h.namespace, "eth0", &h.Addr
	if h.site != "" {
		namespace, device, addr = h.site, "wan", &h.Outside
	}
	*addr = addr.Next()
	prefix := netip.PrefixFrom(*addr, 24)
	ip(tb, "-n", namespace, "-4", "address", "flush", "dev", device)
	ip(tb, "-n", namespace, "address", "add", prefix.String(), "dev", device)
	ip(tb, "-n", namespace, "route", "add", "default", "via", prefix.Masked().Addr().Next().String())
}
