// Package hostnet lists this host's addresses and resolves the names of other hosts, in the same way for
// the agent and for "join".
package hostnet

import (
	"context"
	"net"
	"net/netip"
	"strings"

	"github.com/serialspan/serialspan/bridge/mdns"
)

// Addresses returns the addresses of all network interfaces, each with the prefix length of its subnet.
func Addresses() (all []netip.Prefix) {
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		return nil
	}
	for _, address := range addresses {
		if prefix, err := netip.ParsePrefix(address.String()); err == nil {
			all = append(all, prefix)
		}
	}
	return all
}

// Resolve returns the addresses of a host name or IP address. For NAME.local it tries mDNS first, which
// Go's resolver lacks.
func Resolve(ctx context.Context, host string) ([]netip.Addr, error) {
	if ip, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{ip}, nil // the resolver would drop an IPv6 zone
	}
	if !IsMDNSName(host) {
		return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	}
	if ip, ok := mdns.Lookup(ctx, host); ok {
		return []netip.Addr{ip}, nil
	}
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil { // the resolver's error would mention only the DNS server
		return nil, &net.DNSError{Name: host, Err: "not found by mDNS or DNS", UnwrapErr: err}
	}
	return ips, nil
}

// IsMDNSName reports whether host has the form NAME.local (RFC 6762, section 3). Longer names, such as
// those below cluster.local in Kubernetes, belong to DNS and must not wait for an mDNS timeout.
func IsMDNSName(host string) bool {
	_, domain, _ := strings.Cut(strings.TrimSuffix(host, "."), ".")
	return strings.EqualFold(domain, "local")
}
