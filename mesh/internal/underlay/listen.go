// Package underlay is the one UDP socket through which everything leaves a
// node: WireGuard, the join handshake and the sealed probes.
//
// The socket listens on all addresses. It asks the kernel by IP_PKTINFO
// (IPV6_PKTINFO) to which of them a datagram came, so that the reply can leave from
// the same one. Otherwise a node with several addresses might answer from another
// one, which the other side or a firewall does not expect.
//
// The package does not know what a datagram means.
package underlay

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"

	"github.com/serialspan/serialspan/mesh/system"
)

// socketBuffer is what the socket asks for in each direction, in bytes: room
// for 100 ms of 10 MB/s. The kernel grants at most net.core.rmem_max.
const socketBuffer = 1 << 20

// Listen opens the socket at address, "HOST:PORT" as net.ListenUDP takes it;
// an empty host means every address of both families, port 0 any free port.
func Listen(address string) (*Socket, error) {
	s, err := listen(address)
	if host, port, _ := net.SplitHostPort(address); err == nil && port == "0" {
		// Some programs abort sockets of others (ss -K, some network managers). The socket
		// then loses a port that the kernel has chosen, but not one that was asked for.
		chosen := strconv.Itoa(int(s.LocalAddr().Port()))
		s.Close()
		if s, err = listen(net.JoinHostPort(host, chosen)); err != nil { // taken since
			s, err = listen(address)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("listen on UDP %q: %w", address, explain(err))
	}
	return s, nil
}

// explain adds the next step to an error that a person can do something about.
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
