// Package underlay provides the single UDP socket that a host uses for WireGuard, the join handshake
// and probes.
//
// The socket listens on all addresses. It uses IP_PKTINFO or IPV6_PKTINFO to learn which local address
// each datagram was sent to, so that the response can be sent from the same address. Otherwise, a host
// with several addresses might respond from one that the other side or a firewall does not expect.
//
// The package does not interpret the datagrams.
package underlay

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"

	"github.com/serialspan/serialspan/mesh/system"
)

// socketBuffer is the buffer size that the socket requests for each direction, in bytes. It holds 100
// ms of traffic at 10 MB/s. The kernel grants at most net.core.rmem_max.
const socketBuffer = 1 << 20

// Listen opens the socket at an address of the form "HOST:PORT". An empty host means all IPv4 and IPv6
// addresses, and port 0 means any free port.
func Listen(address string) (*Socket, error) {
	s, err := listen(address)
	if host, port, _ := net.SplitHostPort(address); err == nil && port == "0" {
		// Some programs abort the sockets of other programs (ss -K, some network managers). An aborted
		// socket loses a port that the kernel chose, but keeps one that was requested explicitly. So
		// bind again, and request the chosen port.
		chosen := strconv.Itoa(int(s.LocalAddr().Port()))
		s.Close()
		if s, err = listen(net.JoinHostPort(host, chosen)); err != nil { // another program has taken the port in the meantime
			s, err = listen(address)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("listen on UDP %q: %w", address, explain(err))
	}
	return s, nil
}

// explain adds advice to an error that the user can fix.
func explain(err error) error {
	if errors.Is(err, system.AddressInUse) {
		return fmt.Errorf("%w: another program (or another agent) is using the port; set mesh.listen to a free port", err)
	}
	return err
}

// PathMTU returns the size in bytes of the largest IP packet that this host sends to an address without fragmenting it.
func (s *Socket) PathMTU(to netip.AddrPort) (int, error) {
	mtu, err := s.pathMTU(unmapped(to))
	if err != nil {
		return 0, fmt.Errorf("look up path MTU to %v: %w", to, err)
	}
	return mtu, nil
}

func unmapped(a netip.AddrPort) netip.AddrPort { return netip.AddrPortFrom(a.Addr().Unmap(), a.Port()) }
