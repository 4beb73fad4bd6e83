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
	// mtusFor is how long the MTUs of the interfaces are remembered. Windows takes milliseconds to list them.
	mtusFor = 10 * time.Second
	// longestIPv4 is the greatest length of an IPv4 packet (RFC 791).
	longestIPv4 = 1<<16 - 1
)

// pathMTU returns the MTU of the interface that leads to an address. It does not know what a router
// on the way has reported. Nothing is sent.
func (s *Socket) pathMTU(to netip.AddrPort) (int, error) {
	if a := to.Addr(); !a.IsGlobalUnicast() && !a.IsLinkLocalUnicast() && !a.IsLoopback() {
		return 0, errors.New("not the address of a single host")
	}
	// The system gives a connected socket the address of the route's interface.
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

// interfaceMTUs remembers the MTU of the interface of each local address.
type interfaceMTUs struct {
	mu     sync.Mutex
	listed time.Time // monotonic
	all    map[netip.Addr]int
}

// of returns 0 for an address that is not known.
func (m *interfaceMTUs) of(local netip.Addr) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.all[local] == 0 || time.Since(m.listed) > mtusFor {
		m.all = map[netip.Addr]int{}
		m.listed = time.Now()
		interfaces, _ := net.Interfaces() // none after an error
		for _, i := range interfaces {
			addresses, _ := i.Addrs() // none: the interface has gone
			for _, address := range addresses {
				if prefix, err := netip.ParsePrefix(address.String()); err == nil {
					m.all[prefix.Addr()] = i.MTU
				}
			}
		}
	}
	return m.all[local]
}
