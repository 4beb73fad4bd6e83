package sniff

import (
	"encoding/binary"
	"fmt"
	"net/netip"

	"golang.org/x/sys/unix"
)

// Kind says what a Packet holds.
type Kind string

// The kinds of a Packet. Only Capture.Contents returns Stream and Frame.
const (
	Other    Kind = "packet"
	Datagram Kind = "UDP datagram"
	Segment  Kind = "TCP segment"
	Stream   Kind = "TCP stream"
	Frame    Kind = "WebSocket frame"
)

// Packet is a captured packet, or data that was reassembled from several.
type Packet struct {
	Kind     Kind
	From, To netip.AddrPort // zero for Other
	Payload  []byte         // for Other, this includes the headers

	sequence uint32 // the sequence number of a Segment
	isSYN    bool
}

// String describes the packet without its payload.
func (p Packet) String() string {
	return fmt.Sprintf("%s of %d bytes from %v to %v", p.Kind, len(p.Payload), p.From, p.To)
}

// The minimum sizes of headers, in bytes.
const (
	ipv4Header = 20 // RFC 791 section 3.1
	ipv6Header = 40 // RFC 8200 section 3
	udpHeader  = 8  // RFC 768
	tcpHeader  = 20 // RFC 9293 section 3.1
)

// parsePacket decodes a packet without its link header. Anything but UDP and TCP is returned whole, so that
// it is still searched.
func parsePacket(raw []byte) Packet {
	protocol, from, to, body := parseIP(raw)

	var p Packet
	switch {
	case protocol == unix.IPPROTO_UDP && len(body) >= udpHeader:
		p = Packet{Kind: Datagram, Payload: body[udpHeader:]}
	case protocol == unix.IPPROTO_TCP && len(body) >= tcpHeader:
		header := min(4*int(body[12]>>4), len(body))
		p = Packet{Kind: Segment, Payload: body[header:], sequence: binary.BigEndian.Uint32(body[4:]), isSYN: body[13]&0x02 != 0}
	default:
		return Packet{Kind: Other, Payload: raw}
	}

	p.From = netip.AddrPortFrom(from, binary.BigEndian.Uint16(body))
	p.To = netip.AddrPortFrom(to, binary.BigEndian.Uint16(body[2:]))
	return p
}

// parseIP decodes an IPv4 or IPv6 header. It returns no body for a different protocol.
func parseIP(raw []byte) (protocol byte, from, to netip.Addr, body []byte) {
	switch {
	case len(raw) >= ipv4Header && raw[0]>>4 == 4:
		header := min(4*int(raw[0]&0x0f), len(raw))
		return raw[9], netip.AddrFrom4([4]byte(raw[12:])), netip.AddrFrom4([4]byte(raw[16:])), raw[header:]
	case len(raw) >= ipv6Header && raw[0]>>4 == 6:
		return raw[6], netip.AddrFrom16([16]byte(raw[8:])), netip.AddrFrom16([16]byte(raw[24:])), raw[ipv6Header:]
	}
	return 0, from, to, nil
}
