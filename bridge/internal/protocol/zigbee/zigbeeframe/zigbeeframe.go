// Package zigbeeframe finds the end of a frame between a Zigbee coordinator and its host, so that a
// session drops only whole frames as stale. It knows three protocols:
//
//	ASH (Silicon Labs)        escaped(control | data | CRC-16) | 7E
//	ZNP (Texas Instruments)   FE | length | command (2) | data | XOR
//	deCONZ (ConBee)           C0 | escaped(data | negated sum (2)) | C0
//
// Only a frame with the right checksum counts, so other bytes, such as a bootloader's, are left
// alone. The package has no state.
package zigbeeframe

import "bytes"

// MaxFrame is the largest size of a frame on the wire, in bytes. The longest frame is an ASH frame: 3
// bytes of control and CRC and 220 bytes of data, all escaped, and the flag.
const MaxFrame = 2*(3+220) + 1

// Rest finds the frame that contains p[border-1], and returns how many of its bytes lie at or after
// border. The result is 0 if the frame ends exactly at border. found is false if that byte is not part
// of a complete frame.
func Rest(p []byte, border int) (n int, found bool) {
	// The search skips whole frames, because the data of a frame may itself look like a frame.
	for at := max(0, border-MaxFrame); at < border; {
		from := p[at:min(len(p), at+MaxFrame)]
		length := max(ashLength(from), znpLength(from), deconzLength(from))
		if at+length >= border {
			return at + length - border, true
		}
		at += max(length, 1)
	}
	return 0, false
}

// ashLength returns the length of the ASH frame at the start of p; 0 if there is none.
// See Silicon Labs' UG101.
func ashLength(p []byte) int {
	const flag, escape, flipped, polynomial = 0x7e, 0x7d, 0x20, 0x1021
	end := bytes.IndexByte(p, flag)
	if end < 3 {
		return 0
	}

	crc := uint16(0xffff)
	for i := 0; i < end; i++ {
		b := p[i]
		if b == escape {
			i++
			b = p[i] ^ flipped
		}
		crc ^= uint16(b) << 8
		for range 8 {
			crc = crc<<1 ^ (crc>>15)*polynomial
		}
	}

	if crc != 0 { // the CRC over a valid frame, including its own CRC, is 0
		return 0
	}
	return end + 1
}

// znpLength is ashLength for ZNP.
func znpLength(p []byte) int {
	const start, overhead = 0xfe, 5
	if len(p) < overhead || p[0] != start || len(p) < overhead+int(p[1]) {
		return 0
	}
	length, sum := overhead+int(p[1]), byte(0)
	for _, b := range p[1:length] {
		sum ^= b
	}
	if sum != 0 {
		return 0
	}
	return length
}

// deconzLength is ashLength for deCONZ, whose framing is SLIP (RFC 1055).
func deconzLength(p []byte) int {
	const flag, escape, escapedFlag, shortest = 0xc0, 0xdb, 0xdc, 7
	if p[0] != flag {
		return 0
	}
	end := 1 + bytes.IndexByte(p[1:], flag)
	if end <= shortest {
		return 0
	}

	var sum, low, high uint16 // low and high are the last two bytes, which sum does not include
	for i := 1; i < end; i++ {
		b := p[i]
		if b == escape {
			i++
			if p[i] == escapedFlag {
				b = flag
			}
		}
		sum, low, high = sum+low, high, uint16(b)
	}

	if sum+(high<<8|low) != 0 {
		return 0
	}
	return end + 1
}
