package zigbeestick

import "bytes"

// The reserved bytes of ASH.
const (
	flag       = 0x7e
	escape     = 0x7d
	xon        = 0x11
	xoff       = 0x13
	substitute = 0x18
	cancel     = 0x1a
)

// crc computes the CRC-CCITT of p.
func crc(p []byte) uint16 {
	sum := uint16(0xffff)
	for _, b := range p {
		x := sum>>8 ^ uint16(b)
		x ^= x >> 4
		sum = sum<<8 ^ x<<12 ^ x<<5 ^ x
	}
	return sum
}

// whiten XORs a DATA frame's payload with ASH's pseudo-random sequence. It is its own inverse.
func whiten(p []byte) []byte {
	out, noise := bytes.Clone(p), byte(0x42)
	for i := range out {
		out[i] ^= noise
		noise = noise>>1 ^ noise&1*0xb8
	}
	return out
}

// appendFrame appends the frame with this control byte and data.
func appendFrame(dst []byte, control byte, data ...byte) []byte {
	body := append([]byte{control}, data...)
	sum := crc(body)
	for _, b := range append(body, byte(sum>>8), byte(sum)) {
		switch b {
		case flag, escape, xon, xoff, substitute, cancel:
			dst = append(dst, escape, b^0x20)
		default:
			dst = append(dst, b)
		}
	}
	return append(dst, flag)
}

// unframer collects the bytes of a frame.
type unframer struct {
	body             []byte
	escaped, damaged bool
}

// take consumes one byte. If b completes a frame, take returns it, with the CRC removed if the frame is intact.
func (u *unframer) take(b byte) (body []byte, intact bool) {
	switch {
	case b == flag:
		body, intact = u.body, !u.damaged && len(u.body) >= 3 && crc(u.body) == 0
		*u = unframer{}
		if intact {
			body = body[:len(body)-2]
		}
	case b == cancel:
		*u = unframer{}
	case b == substitute:
		u.damaged = true
	case b == escape:
		u.escaped = true
	case b == xon, b == xoff:
	case u.escaped:
		u.body, u.escaped = append(u.body, b^0x20), false
	default:
		u.body = append(u.body, b)
	}
	return body, intact
}
