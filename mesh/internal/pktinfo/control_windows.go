package pktinfo

import (
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"unsafe"

	"golang.org/x/sys/windows"
)

// A control message is a WSACMSGHDR followed by data. The header holds the length (one machine word),
// the level and the type. IN_PKTINFO and IN6_PKTINFO hold an address and an interface index. Windows is
// always little-endian.
const (
	word       = int(unsafe.Sizeof(uintptr(0)))
	headerSize = word + 8
	indexSize  = 4
)

func report4(conn *net.UDPConn) error { return switchOn(conn, windows.IPPROTO_IP, windows.IP_PKTINFO) }

func report6(conn *net.UDPConn) error {
	return switchOn(conn, windows.IPPROTO_IPV6, windows.IPV6_PKTINFO)
}

func switchOn(conn *net.UDPConn, level, option int) error {
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	closed := raw.Control(func(fd uintptr) { err = windows.SetsockoptInt(windows.Handle(fd), level, option, 1) })
	return errors.Join(closed, err)
}

// arrival reads the local address and the interface from the control messages of a datagram.
func arrival(control []byte) (local netip.Addr, link int) {
	for len(control) >= headerSize {
		length := int(binary.LittleEndian.Uint32(control))
		if length < headerSize || length > len(control) {
			break
		}
		level, kind := binary.LittleEndian.Uint32(control[word:]), binary.LittleEndian.Uint32(control[word+4:])
		switch data := control[headerSize:length]; {
		case level == windows.IPPROTO_IP && kind == windows.IP_PKTINFO && len(data) >= net.IPv4len+indexSize:
			return netip.AddrFrom4([4]byte(data)), int(binary.LittleEndian.Uint32(data[net.IPv4len:]))
		case level == windows.IPPROTO_IPV6 && kind == windows.IPV6_PKTINFO && len(data) >= net.IPv6len+indexSize:
			return netip.AddrFrom16([16]byte(data)), int(binary.LittleEndian.Uint32(data[net.IPv6len:]))
		}
		control = control[min(aligned(length), len(control)):]
	}
	return netip.Addr{}, 0
}

// source returns the control message that sets the source address.
func source(local netip.Addr) []byte {
	var level, kind uint32 = windows.IPPROTO_IPV6, windows.IPV6_PKTINFO
	if local.Is4() {
		level, kind = windows.IPPROTO_IP, windows.IP_PKTINFO
	}
	length := headerSize + local.BitLen()/8 + indexSize
	control := make([]byte, aligned(length))
	binary.LittleEndian.PutUint32(control, uint32(length))
	binary.LittleEndian.PutUint32(control[word:], level)
	binary.LittleEndian.PutUint32(control[word+4:], kind)
	copy(control[headerSize:], local.AsSlice())
	return control
}

func aligned(length int) int { return (length + word - 1) &^ (word - 1) }

// isCut reports whether a read has failed only because the datagram was longer than the buffer.
func isCut(err error) bool { return errors.Is(err, windows.WSAEMSGSIZE) }
