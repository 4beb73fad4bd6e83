package lab

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/tests/wait"
)

// NAT is how a site's router translates addresses.
type NAT string

const (
	// Cone uses the same external port for all destinations, so UDP hole punching works between two such routers.
	Cone NAT = "masquerade"
	// Symmetric uses a different external port for each destination, which defeats hole punching.
	Symmetric NAT = "masquerade fully-random"
	// OneToOne maps the host's address to a fixed outside address, as a cloud provider does.
	// ForwardUDP opens a port in its firewall.
	OneToOne NAT = "snat to $outside"
)

// AddSite adds a host behind its own NAT router, which drops unsolicited packets. It drops them silently, because
// an ICMP response would confirm the conntrack entry and break the next attempt from inside.
func (n *Network) AddSite(tb testing.TB, name string, nat NAT) *Host {
	tb.Helper()
	return n.AddSiteAt(tb, name, nat, netip.AddrFrom4([4]byte{10, 92, byte(101 + n.sites), 2}))
}

// AddSiteAt is like AddSite, but sets the router's public address. Each site needs its own /24.
func (n *Network) AddSiteAt(tb testing.TB, name string, nat NAT, outside netip.Addr) *Host {
	tb.Helper()
	NeedTools(tb, "nft")
	n.sites++
	number := byte(100 + n.sites) // wraps around, but stays unique for 256 sites
	prefix := fmt.Sprintf("%s%s-", n.prefix, name)
	site := prefix + "site"
	h := &Host{Name: name, Addr: netip.AddrFrom4([4]byte{192, 168, number, 2}), tb: tb, namespace: prefix + "host", site: site}
	addNamespace(tb, site)
	addNamespace(tb, h.namespace)
	ip(tb, "netns", "exec", site, "sysctl", "-qw", "net.ipv4.ip_forward=1")

	h.Outside = outside
	gateway := netip.PrefixFrom(outside, 24).Masked().Addr().Next().String()
	ip(tb, "-n", site, "link", "add", "wan", "type", "veth", "peer", "name", "to-"+name, "netns", n.router)
	ip(tb, "-n", n.router, "address", "add", gateway+"/24", "dev", "to-"+name)
	ip(tb, "-n", n.router, "link", "set", "to-"+name, "up")
	ip(tb, "-n", site, "address", "add", outside.String()+"/24", "dev", "wan")
	ip(tb, "-n", site, "link", "set", "wan", "up")
	ip(tb, "-n", site, "route", "add", "default", "via", gateway)

	inside := fmt.Sprintf("192.168.%d", number)
	ip(tb, "-n", h.namespace, "link", "add", "eth0", "type", "veth", "peer", "name", "lan", "netns", site)
	ip(tb, "-n", site, "address", "add", inside+".1/24", "dev", "lan")
	ip(tb, "-n", site, "link", "set", "lan", "up")
	ip(tb, "-n", h.namespace, "address", "add", h.Addr.String()+"/24", "dev", "eth0")
	ip(tb, "-n", h.namespace, "link", "set", "eth0", "up")
	ip(tb, "-n", h.namespace, "route", "add", "default", "via", inside+".1")

	nft(tb, site, `
define outside = `+outside.String()+`
table ip site {
	chain out {
		type nat hook postrouting priority srcnat
		oifname "wan" `+string(nat)+`
	}
	chain through {
		type filter hook forward priority filter
		iifname "wan" ct state new drop
	}
	chain in {
		type filter hook input priority filter
		iifname "wan" drop
	}
}
`)
	n.hosts[name] = h
	return h
}

// ForwardUDP forwards a public UDP port on the host's NAT router to a port on the host. The host must have been
// created by AddSite.
func (h *Host) ForwardUDP(tb testing.TB, outside, inside int) {
	tb.Helper()
	nft(tb, h.site, fmt.Sprintf(`
add chain ip site forwards { type nat hook prerouting priority dstnat; }
add rule ip site forwards iifname "wan" udp dport %d dnat to %s:%d
insert rule ip site through ct status dnat accept
`, outside, h.Addr, inside))
}

// FlushNAT deletes all mappings on the host's NAT router at once, as a reboot of the router would. It does the
// same as conntrack -F. The host must have been created by AddSite.
func (h *Host) FlushNAT(tb testing.TB) {
	tb.Helper()
	const deleteEntries = unix.NFNL_SUBSYS_CTNETLINK<<8 | 2 // IPCTNL_MSG_CT_DELETE
	request := netlink.Message{
		Header: netlink.Header{Type: deleteEntries, Flags: netlink.Request | netlink.Acknowledge},
		Data:   []byte{unix.AF_INET, unix.NFNETLINK_V0, 0, 0}, // no filter follows, so all entries match
	}

	router := &Host{Name: h.Name, tb: tb, namespace: h.site}
	err := router.Do(func() error {
		conn, err := netlink.Dial(unix.NETLINK_NETFILTER, nil)
		if err != nil {
			return err
		}
		defer conn.Close()
		_, err = conn.Execute(request)
		return err
	})
	if err != nil {
		tb.Fatalf("flush the NAT mappings on the router of %s: %v", h.Name, err)
	}
}

// Narrow sets the MTU of a host's link and, for a host created by AddSite, of both ends of its router's uplink. A
// value of 0 leaves that MTU unchanged.
func (n *Network) Narrow(tb testing.TB, name string, link, uplink int) {
	tb.Helper()
	h := n.Host(name)
	if link > 0 {
		ip(tb, "-n", h.namespace, "link", "set", "eth0", "mtu", fmt.Sprint(link))
		if h.site != "" {
			ip(tb, "-n", h.site, "link", "set", "lan", "mtu", fmt.Sprint(link))
		}
	}
	if uplink > 0 {
		ip(tb, "-n", h.site, "link", "set", "wan", "mtu", fmt.Sprint(uplink))
		ip(tb, "-n", n.router, "link", "set", "to-"+name, "mtu", fmt.Sprint(uplink))
	}
}

// Block makes the router drop all packets between two addresses until unblock is called. For a host behind NAT,
// pass its public address.
func (n *Network) Block(tb testing.TB, a, b netip.Addr) (unblock func()) {
	tb.Helper()
	_, unblock = n.filter(tb, fmt.Sprintf("ip saddr %s ip daddr %s drop", a, b), fmt.Sprintf("ip saddr %s ip daddr %s drop", b, a))
	return unblock
}

// filter adds a new nftables table with the given forwarding rules to the router. Calling end removes it.
func (n *Network) filter(tb testing.TB, rules ...string) (table string, end func()) {
	tb.Helper()
	NeedTools(tb, "nft")
	n.filters++
	table = fmt.Sprintf("inet filter%d", n.filters)
	nft(tb, n.router, fmt.Sprintf(`
table %s {
	chain through {
		type filter hook forward priority filter
		%s
	}
}
`, table, strings.Join(rules, "\n\t\t")))
	return table, func() { nft(tb, n.router, "delete table "+table+"\n") }
}

func nft(tb testing.TB, namespace, rules string) {
	tb.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), wait.Limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, "ip", "netns", "exec", namespace, "nft", "-f", "-")
	cmd.Stdin = strings.NewReader(rules)
	cmd.Env = os.Environ()
	if out, err := cmd.CombinedOutput(); err != nil {
		tb.Fatalf("nft in %s: %v: %s", namespace, err, out)
	}
}
