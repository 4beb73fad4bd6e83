package listener

import (
	"encoding/binary"
	"strings"
)

// Any web page can make the browser on this machine connect to a port of 127.0.0.1, directly or
// by a host name that resolves to it. So a client is closed if its first bytes are those of a
// browser. A browser sends them at once, and they are checked before they are passed on, so
// the device gets none of them. If they arrive in pieces, the check does not delay the first
// pieces: the device gets them, and the connection is closed as soon as the check is sure.
//
// Browsers begin with these, and no known serial protocol does:
//
//	HTTP   "POST /unlock HTTP/1.1" (RFC 9112 section 3), also for a WebSocket; or a
//	       path so long that the rest of the line has not arrived yet
//	TLS    a ClientHello in one record (RFC 8446 sections 4.1.2 and 5.1)
//	STUN   its magic cookie (RFC 8489 section 5), as WebRTC sends it to a TURN
//	       server, or after a length to a peer (RFC 4571)
//
// "ls /tmp", for the shell of a device, is none of these. Nor is a Modbus request to unit 22,
// although its first byte is that of TLS. To speak HTTP with a device, use a PTY.

// longPath is a length in bytes that no path typed by a person has.
const longPath = 1024

// browserCheck checks the first bytes of a client. The zero value has seen none.
type browserCheck struct {
	head []byte // the first bytes, up to helloSize
	part int    // the part of an HTTP request line that comes next
	n    int    // bytes of that part so far
}

// The parts of an HTTP request line.
const (
	httpMethod = iota
	httpPath
	httpVersion
	noHTTP // it is not HTTP
)

// helloSize is how many bytes identify a ClientHello.
const helloSize = 11

// detect checks the client's next bytes, and reports whether it is a browser.
func (b *browserCheck) detect(p []byte) bool {
	if more := min(len(p), helloSize-len(b.head)); more > 0 {
		b.head = append(b.head, p[:more]...)
		if len(b.head) == helloSize && isTLSOrSTUN(b.head) {
			return true
		}
	}
	for _, c := range p {
		if b.part == noHTTP {
			break
		}
		if b.scanRequestLine(c) {
			return true
		}
	}
	return false
}

// scanRequestLine checks the next byte of a possible HTTP request line, and reports whether it is
// certainly one.
func (b *browserCheck) scanRequestLine(c byte) bool {
	const version, marks = "HTTP/1.", "!#$%&'*+-.^_`|~" // in a method, besides letters and digits
	isLetter := 'a' <= c|0x20 && c|0x20 <= 'z'
	isDigit := '0' <= c && c <= '9'
	isMethodByte := isLetter || isDigit || strings.IndexByte(marks, c) >= 0
	isVisible := ' ' < c && c < 0x7f
	isPathByte := c == '/' || (b.n > 0 && isVisible)
	switch {
	case c == ' ' && b.n > 0 && b.part < httpVersion:
		b.part++
		b.n = 0
		return false
	case b.part == httpMethod && isMethodByte:
	case b.part == httpPath && isPathByte:
	case b.part == httpVersion && c == version[b.n]:
	default:
		b.part = noHTTP
		return false
	}
	b.n++
	isLongPath := b.part == httpPath && b.n == longPath
	hasVersion := b.part == httpVersion && b.n == len(version)
	return isLongPath || hasVersion
}

// isTLSOrSTUN reports whether head begins a TLS ClientHello or a STUN message. A 2-byte length may
// precede the STUN message. head has helloSize bytes.
func isTLSOrSTUN(head []byte) bool { return isClientHello(head) || isSTUN(head) || isSTUN(head[2:]) }

// isClientHello checks type and version of the TLS record, and type, version and length of the
// message in it. head has helloSize bytes.
func isClientHello(head []byte) bool {
	isHandshakeRecord := head[0] == 22 && head[1] == 3
	isHello := head[5] == 1 && head[6] == 0
	isTLS12 := head[9] == 3 && head[10] == 3
	fillsRecord := binary.BigEndian.Uint16(head[3:]) == binary.BigEndian.Uint16(head[7:])+4
	return isHandshakeRecord && isHello && isTLS12 && fillsRecord
}

// isSTUN checks the bits that are zero in each STUN message, and the cookie. head has at least
// 8 bytes.
func isSTUN(head []byte) bool {
	return head[0]>>6 == 0 && head[3]&3 == 0 && binary.BigEndian.Uint32(head[4:]) == 0x2112a442
}
