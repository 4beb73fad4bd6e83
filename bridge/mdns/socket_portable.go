//go:build !linux || portable

package mdns

import (
	"net"

	"golang.org/x/net/ipv4"
)

// reportArrival does nothing: package ipv4 has no control messages on Windows.
func reportArrival(*ipv4.PacketConn) error { return nil }

// hasCarried reports whether a message came from the network of this link, judging by its source
// address (RFC 6762, section 11).
func (l link) hasCarried(_ *ipv4.ControlMessage, from *net.UDPAddr) bool {
	return isOnLink([]link{l}, from.AddrPort().Addr().Unmap())
}

// writeOn sends a message on the link with this index. Only one goroutine at a time may call it for a
// socket.
func writeOn(conn *ipv4.PacketConn, message []byte, link int, to net.Addr) error {
	if err := conn.SetMulticastInterface(&net.Interface{Index: link}); err != nil {
		return err
	}
	_, err := conn.WriteTo(message, nil, to)
	return err
}
