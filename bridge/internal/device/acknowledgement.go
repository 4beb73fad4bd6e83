package device

import "bytes"

// Z-Wave's acknowledgements are single bytes.
const zwaveACK, zwaveNAK, zwaveCAN = 0x06, 0x15, 0x18

// ASH is the framing of Silicon Labs' Zigbee radios. Its ACK and NAK frames are a control byte
// 10xxxxxx, two bytes of checksum, and the flag.
const (
	ashFlag, ashEscape, ashCancel = 0x7e, 0x7d, 0x1a
	ashTypeMask, ashAckOrNak      = 0xc0, 0x80
	ashAckSize                    = 3 // without escapes and flag
)

// onlyAcknowledges reports whether p has nothing but acknowledgements of Z-Wave or ASH. A radio
// answers none of them.
func onlyAcknowledges(p []byte) bool {
	for len(p) > 0 {
		switch first := p[0]; {
		case first == zwaveACK, first == zwaveNAK, first == zwaveCAN, first == ashCancel:
			p = p[1:]
		case first&ashTypeMask == ashAckOrNak:
			frame, rest, isWhole := bytes.Cut(p, []byte{ashFlag})
			if !isWhole || len(frame)-bytes.Count(frame, []byte{ashEscape}) != ashAckSize {
				return false
			}
			p = rest
		default:
			return false
		}
	}
	return true
}
