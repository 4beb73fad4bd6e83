package sockport

import (
	"encoding/binary"
	"strings"
)

// Any web page can make a browser on this host connect to a port on 127.0.0.1, either directly or
// through a host name that resolves to it. So a client is disconnected if its first bytes look like
// those of a browser. A browser sends these bytes in one piece, and they are checked before they are
// forwarded, so none of them reach the device. If they arrive in several pieces, the check does not
// delay the first pieces. The device receives those, and the connection is closed as soon as the check
// is certain.
//
// Browsers begin a connection in one of these ways, and no known serial protocol does:
//
//	HTTP   "POST /unlock HTTP/1.1" (RFC 9112 section 3), also for a WebSocket; or a
//	       path so long that the rest of the line has not arrived yet
//	TLS    a ClientHello in one record (RFC 8446 sections 4.1.2 and 5.1)
//	STUN   its magic cookie (RFC 8489 section 5), as WebRTC sends it to a TURN
//	       server, or after a length to a peer (RFC 4571)
//
// The command "ls /tmp" for a device's shell matches none of these. Neither does a Modbus request to
// unit 22, although its first byte is the same as in TLS. To speak HTTP with a device, use a PTY.

// longPath is the path length, in bytes, at which a request counts as HTTP. No person would type such a
// long path.
const longPath = 1024

// browserCheck detects a browser from the first bytes that a client sends. The zero value is ready to use.
type browserCheck struct {
	head []byte // the client's first bytes, at most helloSize
	part int    // the part of an HTTP request line that is being scanned
	n    int    // the number of bytes seen in that part
}

// These are the parts of an HTTP request line.
const (
	httpMethod = iota
	httpPath
	httpVersion
	noHTTP // the input is not an HTTP request
)

// helloSize is the number of bytes needed to recognise a TLS ClientHello.
const helloSize = 11

// passedBrowserCheck returns the state for a client whose first bytes were not those of a browser.
func passedBrowserCheck() browserCheck {
	return browserCheck{head: make([]byte, helloSize), part: noHTTP}
}

// detect examines the client's next bytes, and reports whether the client is a browser.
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

// scanRequestLine examines the next byte of a possible HTTP request line. It returns true once the input
// is certainly such a line.
func (b *browserCheck) scanRequestLine(c byte) bool {
	const version, marks = "HTTP/1.", "!#$%&'*+-.^_`|~" // marks are allowed in a method, besides letters and digits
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

// isClientHello reports whether head begins a TLS ClientHello. It checks the type and version of the TLS
// record, and the type, version and length of the message inside. head has helloSize bytes.
func isClientHello(head []byte) bool {
	isHandshakeRecord := head[0] == 22 && head[1] == 3
	isHello := head[5] == 1 && head[6] == 0
	isTLS12OrLater := head[9] == 3 && head[10] == 3
	fillsRecord := binary.BigEndian.Uint16(head[3:]) == binary.BigEndian.Uint16(head[7:])+4
	return isHandshakeRecord && isHello && isTLS12OrLater && fillsRecord
}

// isSTUN reports whether head begins a STUN message. It checks the magic cookie, and the bits that are
// zero in every STUN message. head has at least 8 bytes.
func isSTUN(head []byte) bool {
	return head[0]>>6 == 0 && head[3]&3 == 0 && binary.BigEndian.Uint32(head[4:]) == 0x2112a442
}
