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
	"strings"

	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/mesh/system"
)

// socketBuffer is the buffer size that the socket requests for each direction, in bytes. It holds 100
// ms of traffic at 10 MB/s. The kernel grants at most net.core.rmem_max.
const socketBuffer = 1 << 20

// kubeSpanPort is the UDP port of KubeSpan in Talos. It is in the range from which the kernel chooses, but KubeSpan
// cannot start while another socket has it, and members refuse it as a join address.
const kubeSpanPort = 51820

// Listen opens the socket at an address of the form "HOST:PORT". An empty host means all IPv4 and IPv6
// addresses, and port 0 means any free port except KubeSpan's.
func Listen(address string) (*Socket, error) {
	open := listen
	if isAnyPort(address) {
		open = listenOnAnyPort
	}

	s, err := open(address)
	if err != nil {
		return nil, fmt.Errorf("listen on UDP %q: %w", address, explain(err))
	}
	return s, nil
}

// isAnyPort reports whether an address leaves the choice of the port to the kernel.
func isAnyPort(address string) bool {
	_, port, err := net.SplitHostPort(address)
	return err == nil && strings.TrimLeft(port, "0") == ""
}

// listenOnAnyPort lets the kernel choose a port, and then binds again to request that port explicitly. Some programs
// abort the sockets of other programs (ss -K, some network managers). An aborted socket loses a port that the
// kernel chose, but keeps one that was requested.
func listenOnAnyPort(address string) (*Socket, error) {
	s, err := listenAvoidingKubeSpan(address)
	if err != nil {
		return nil, err
	}

	host, _, _ := net.SplitHostPort(address)
	chosen := strconv.Itoa(int(s.LocalAddr().Port()))
	s.Close()
	if s, err = listen(net.JoinHostPort(host, chosen)); err != nil { // another program has taken the port in the meantime
		return listenAvoidingKubeSpan(address)
	}
	return s, nil
}

// listenAvoidingKubeSpan binds a second time if the kernel chooses kubeSpanPort. The first socket stays open
// meanwhile, so the kernel cannot choose that port again.
func listenAvoidingKubeSpan(address string) (*Socket, error) {
	s, err := listen(address)
	if err != nil || s.LocalAddr().Port() != kubeSpanPort {
		return s, err
	}

	defer s.Close()
	return listen(address)
}

// explain adds advice to an error that the user can fix.
func explain(err error) error {
	if errors.Is(err, system.AddressInUse) {
		return problem.Advise(fmt.Errorf("%w: another program (or another agent) is using the port", err), "set mesh.listen to a free port")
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

// SourceFor returns the local address that the kernel would choose for a datagram to an address. It sends no packets.
func (s *Socket) SourceFor(to netip.AddrPort) (netip.Addr, error) {
	local, err := s.sourceFor(unmapped(to))
	if err != nil {
		return netip.Addr{}, fmt.Errorf("look up the route to %v: %w", to, err)
	}
	return local, nil
}
