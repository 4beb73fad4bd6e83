package tunnel

import (
	"encoding/binary"
	"net/netip"
)

// A packet inside the tunnel has one of two headers. Numbers are big endian.
//
// Every version accepts the full header, which has 49 bytes: IPv6 (RFC 8200) between two mesh addresses,
// UDP (RFC 768) with port 51821 on both sides, and the kind byte. The UDP checksum is zero (RFC 6935),
// because the tunnel authenticates every bit. The lowest bit of the hop limit is set if the sender
// accepts compact headers.
//
// The compact header has 20 bytes. WireGuard reads only the version, the length and the addresses of an
// IPv6 header, and matches the addresses by prefix. So the payload can fill the other fields:
//
//	 0  1  0x61
//	 1  1  kind
//	 2  2  payload, bytes 0 and 1
//	 4  2  length of the packet, minus 40
//	 6  2  payload, bytes 2 and 3
//	 8  8  the sender's interface ID
//	16  8  payload, bytes 4 to 11
//	24  8  the receiver's interface ID
//	32  …  the rest of the payload
//
// WireGuard drops a packet of less than 40 bytes, so a payload of less than 20 bytes gets the full header.
//
// Each peer therefore has two allowed IPs: its mesh address, and the /64 that begins with its interface
// ID. WireGuard does not tell us which of them has matched, so parsePacket checks that the source has the
// right form for the header.
const (
	ipv6HeaderLen = 40
	udpHeaderLen  = 8
	innerHeader   = ipv6HeaderLen + udpHeaderLen
	innerPort     = 51821
	protocolUDP   = 17
	hopLimit      = 64

	fullMark, compactMark     = 6 << 4, 6<<4 | 1 // the first byte of a packet
	fullHeader, compactHeader = innerHeader + 1, 20
	minCompactPayload         = ipv6HeaderLen - compactHeader
	flagAcceptsCompact        = 1 // in the hop limit
)

// meshAddr is a member's address inside the tunnel.
type meshAddr struct {
	cluster [8]byte // the upper half, which is the same for all members
	iid     [8]byte // the lower half: the interface ID
}

func newMeshAddr(addr netip.Addr) meshAddr {
	b := addr.As16()
	return readMeshAddr(b[:])
}

func readMeshAddr(b []byte) meshAddr { return meshAddr{[8]byte(b[:8]), [8]byte(b[8:16])} }

func (a meshAddr) put(b []byte) {
	copy(b[:8], a.cluster[:])
	copy(b[8:16], a.iid[:])
}

// canUseCompact reports whether the member can send and receive compact headers. It cannot if its
// interface ID equals the cluster's prefix, because its /64 would contain the addresses of all members.
func (a meshAddr) canUseCompact() bool { return a.iid != a.cluster }

// AllowedIPs returns the addresses that WireGuard assigns to the member with a mesh address. They overlap
// with those of no other interface ID.
func AllowedIPs(member netip.Addr) []netip.Prefix {
	allowed := []netip.Prefix{netip.PrefixFrom(member, 128)}
	if a := newMeshAddr(member); a.canUseCompact() {
		var compact [16]byte
		copy(compact[:], a.iid[:])
		allowed = append(allowed, netip.PrefixFrom(netip.AddrFrom16(compact), 64))
	}
	return allowed
}

// putFullHeader completes the packet b, whose payload begins at b[fullHeader].
func putFullHeader(b []byte, from, to meshAddr, kind byte) {
	udpLen := uint16(len(b) - ipv6HeaderLen)
	clear(b[:fullHeader])

	b[0] = fullMark
	binary.BigEndian.PutUint16(b[4:], udpLen)
	b[6] = protocolUDP
	b[7] = hopLimit | flagAcceptsCompact
	from.put(b[8:])
	to.put(b[24:])

	binary.BigEndian.PutUint16(b[40:], innerPort)
	binary.BigEndian.PutUint16(b[42:], innerPort)
	binary.BigEndian.PutUint16(b[44:], udpLen)
	b[innerHeader] = kind
}

// putCompactHeader completes the packet b, whose payload begins at b[compactHeader] and has at least
// minCompactPayload bytes. It moves the first 12 of them into the header.
func putCompactHeader(b []byte, from, to meshAddr, kind byte) {
	moved := [12]byte(b[compactHeader:])

	b[0], b[1] = compactMark, kind
	copy(b[2:4], moved[0:2])
	binary.BigEndian.PutUint16(b[4:], uint16(len(b)-ipv6HeaderLen))
	copy(b[6:8], moved[2:4])
	copy(b[8:16], from.iid[:])
	copy(b[16:24], moved[4:12])
	copy(b[24:32], to.iid[:])
}

// datagram is the content of a packet from a peer.
type datagram struct {
	from           [8]byte // the sender's interface ID
	acceptsCompact bool    // the sender accepts compact headers
	kind           byte
	payload        []byte // at most MaxPayload bytes
}

// parsePacket decodes a packet for self, whose source WireGuard has found among the sender's allowed IPs.
// ok is false if the packet must be dropped. parsePacket may change b, and the payload is a part of b.
func parsePacket(b []byte, self meshAddr) (d datagram, ok bool) {
	if len(b) < ipv6HeaderLen || int(binary.BigEndian.Uint16(b[4:])) != len(b)-ipv6HeaderLen {
		return datagram{}, false
	}

	switch b[0] {
	case fullMark:
		d, ok = parseFull(b, self)
	case compactMark:
		d, ok = parseCompact(b, self)
	}
	return d, ok && len(d.payload) <= MaxPayload
}

func parseFull(b []byte, self meshAddr) (d datagram, ok bool) {
	isUDP := len(b) >= fullHeader && b[6] == protocolUDP && int(binary.BigEndian.Uint16(b[44:])) == len(b)-ipv6HeaderLen
	if !isUDP || readMeshAddr(b[24:]) != self {
		return datagram{}, false
	}

	// Outside the cluster's prefix, the source has matched the sender's /64. WireGuard has then not
	// checked the lower half, which could name any member.
	from := readMeshAddr(b[8:])
	if from.cluster != self.cluster {
		return datagram{}, false
	}
	return datagram{from: from.iid, acceptsCompact: b[7]&flagAcceptsCompact != 0, kind: b[innerHeader], payload: b[fullHeader:]}, true
}

func parseCompact(b []byte, self meshAddr) (d datagram, ok bool) {
	if [8]byte(b[24:32]) != self.iid {
		return datagram{}, false
	}

	// Inside the cluster's prefix, the source has matched the sender's mesh address. Its upper half is
	// then not the sender's interface ID, and could be that of another member.
	from := [8]byte(b[8:16])
	if from == self.cluster {
		return datagram{}, false
	}

	var moved [12]byte
	copy(moved[0:2], b[2:4])
	copy(moved[2:4], b[6:8])
	copy(moved[4:12], b[16:24])
	copy(b[compactHeader:], moved[:])
	return datagram{from: from, acceptsCompact: true, kind: b[1], payload: b[compactHeader:]}, true
}
