// Package pktinfo reports which local address a datagram was sent to, and sends datagrams from a chosen
// local address. It works on every supported system, using the control messages IP_PKTINFO and
// IPV6_PKTINFO (ip(7), RFC 3542 section 6). It starts no goroutines.
package pktinfo

import (
	"fmt"
	"net"
	"net/netip"
)

// controlSize is the size of the control message buffer, in bytes. It is large enough for both IP
// families.
const controlSize = 128

// Conn is a UDP socket that knows the local address of each datagram. One goroutine at a time may
// call Receive. The caller of New closes it.
type Conn struct {
	*net.UDPConn
	bound   netip.Addr // the socket's local address, without a zone; unspecified for a wildcard socket
	control [controlSize]byte
}

// New asks the system to report the local address of each datagram of conn. If it fails, it closes conn.
func New(conn *net.UDPConn) (*Conn, error) {
	var err error
	bound := conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap().WithZone("")
	if bound.Is4() {
		err = report4(conn)
	} else {
		// An IPv6 socket may also carry IPv4. Windows needs the IPv4 option for those datagrams. macOS
		// rejects that option, and reports them as IPv6 datagrams instead.
		_ = report4(conn)
		err = report6(conn)
	}
	if err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("ask for the local address of datagrams: %w", err)
	}
	return &Conn{UDPConn: conn, bound: bound}, nil
}

// Receive waits for one datagram. It returns the length, the source, the local destination address, and
// the index of the receiving interface. The last two are zero values if the system did not report them.
// A datagram longer than b is truncated. IPv4 addresses are never in mapped form.
func (c *Conn) Receive(b []byte) (n int, from netip.AddrPort, local netip.Addr, link int, err error) {
	n, size, _, from, err := c.ReadMsgUDPAddrPort(b, c.control[:])
	if err != nil && !isCut(err) {
		return 0, netip.AddrPort{}, netip.Addr{}, 0, err
	}
	local, link = arrival(c.control[:size])
	return n, netip.AddrPortFrom(from.Addr().Unmap(), from.Port()), local.Unmap(), link, nil
}

// Send sends one datagram from a local address. If local is the zero Addr, the system chooses the
// address.
func (c *Conn) Send(b []byte, to netip.AddrPort, local netip.Addr) error {
	control, err := c.controlFor(local.Unmap())
	if err == nil {
		_, _, err = c.WriteMsgUDPAddrPort(b, control, to)
	}
	return err
}

// controlFor returns the control message for sending from local. It never returns one for a socket that
// is bound to a single address. macOS would unbind such a socket, which would then listen on all
// addresses (udp_output in xnu's udp_usrreq.c).
func (c *Conn) controlFor(local netip.Addr) ([]byte, error) {
	switch {
	case !local.IsValid(), local.WithZone("") == c.bound:
		return nil, nil
	case c.bound.IsUnspecified():
		return source(local), nil
	}
	return nil, fmt.Errorf("send from %s: the socket is bound to %s", local, c.bound)
}
