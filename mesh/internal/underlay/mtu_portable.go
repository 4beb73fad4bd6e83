//go:build !linux || portable

package underlay

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"
)

const (
	// mtusFor is how long the interface MTUs are cached. Windows needs milliseconds to list them.
	mtusFor = 10 * time.Second
	// longestIPv4 is the maximum length of an IPv4 packet (RFC 791).
	longestIPv4 = 1<<16 - 1
)

// pathMTU returns the MTU of the interface that leads to an address. It does not know about smaller
// values that routers along the path have reported. It sends no packets.
func (s *Socket) pathMTU(to netip.AddrPort) (int, error) {
	if a := to.Addr(); !a.IsGlobalUnicast() && !a.IsLinkLocalUnicast() && !a.IsLoopback() {
		return 0, errors.New("not the address of a single host")
	}
	// The system binds a connected socket to the address of the outgoing interface.
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(to))
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	local := conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap().WithZone("")
	mtu := s.mtus.of(local)
	if mtu <= 0 {
		return 0, fmt.Errorf("no interface with the address %v has an MTU", local)
	}
	if local.Is4() {
		mtu = min(mtu, longestIPv4)
	}
	return mtu, nil
}

// interfaceMTUs caches the interface MTU for each local address.
type interfaceMTUs struct {
	mu     sync.Mutex
	listed time.Time // when the interfaces were last listed (monotonic)
	all    map[netip.Addr]int
}

// of returns the MTU of the interface with a local address, or 0 if no interface has that address.
func (m *interfaceMTUs) of(local netip.Addr) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.all[local] == 0 || time.Since(m.listed) > mtusFor {
		m.all = map[netip.Addr]int{}
		m.listed = time.Now()
		interfaces, _ := net.Interfaces() // an error leaves the list empty
		for _, i := range interfaces {
			addresses, _ := i.Addrs() // an error means that the interface has disappeared
			for _, address := range addresses {
				if prefix, err := netip.ParsePrefix(address.String()); err == nil {
					m.all[prefix.Addr()] = i.MTU
				}
			}
		}
	}
	return m.all[local]
}
