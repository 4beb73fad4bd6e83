//go:build !linux || portable

package beacon

import (
	"net"
	"net/netip"
)

// linkAddresses returns the addresses of all links, keyed by interface index.
func linkAddresses() (map[int][]netip.Prefix, error) {
	interfaces, err := net.Interfaces()
	all := make(map[int][]netip.Prefix)
	for _, i := range interfaces {
		addresses, _ := i.Addrs() // an error means that the link has disappeared
		for _, address := range addresses {
			if prefix, err := netip.ParsePrefix(address.String()); err == nil {
				all[i.Index] = append(all[i.Index], prefix)
			}
		}
	}
	return all, err
}
