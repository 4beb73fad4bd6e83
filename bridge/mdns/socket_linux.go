//go:build !portable

package mdns

import (
	"net"

	"golang.org/x/net/ipv4"
)

// reportArrival makes the socket report what hasCarried needs.
func reportArrival(conn *ipv4.PacketConn) error {
	return conn.SetControlMessage(ipv4.FlagInterface|ipv4.FlagDst, true)
}

// hasCarried reports whether a message came from the network of this link. That is certain only for
// packets that were sent to the multicast group.
func (l link) hasCarried(about *ipv4.ControlMessage, _ *net.UDPAddr) bool {
	return about != nil && about.IfIndex == l.index && about.Dst.Equal(group.AsSlice())
}

// writeOn sends a message on the link with this index.
func writeOn(conn *ipv4.PacketConn, message []byte, link int, to net.Addr) error {
	_, err := conn.WriteTo(message, &ipv4.ControlMessage{IfIndex: link}, to)
	return err
}
