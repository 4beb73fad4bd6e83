//go:build unix

package pktinfo

import (
	"net"
	"net/netip"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
)

func report4(conn *net.UDPConn) error {
	return ipv4.NewPacketConn(conn).SetControlMessage(ipv4.FlagDst|ipv4.FlagInterface, true)
}

func report6(conn *net.UDPConn) error {
	return ipv6.NewPacketConn(conn).SetControlMessage(ipv6.FlagDst|ipv6.FlagInterface, true)
}

// arrival reads the local address and the interface from the control messages of a datagram.
func arrival(control []byte) (local netip.Addr, link int) {
	var four ipv4.ControlMessage
	if four.Parse(control) == nil && four.Dst != nil {
		local, _ = netip.AddrFromSlice(four.Dst)
		return local, four.IfIndex
	}
	var six ipv6.ControlMessage
	if six.Parse(control) == nil {
		local, _ = netip.AddrFromSlice(six.Dst)
	}
	return local, six.IfIndex
}

// source returns the control message that sets the source address.
func source(local netip.Addr) []byte {
	if local.Is4() {
		return (&ipv4.ControlMessage{Src: local.AsSlice()}).Marshal()
	}
	return (&ipv6.ControlMessage{Src: local.AsSlice()}).Marshal()
}

// isCut always returns false, because Unix truncates a long datagram without an error.
func isCut(error) bool { return false }
