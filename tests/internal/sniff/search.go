package sniff

import (
	"bytes"
	"encoding/base32"
	"encoding/base64"
	"encoding/hex"
)

// Find returns the first packet that contains the value: raw, or in hexadecimal, base32 or base64. The value
// should have at least 12 bytes, or it may occur in encrypted data by chance.
func Find(packets []Packet, value []byte) (Packet, bool) {
	forms := formsOf(value)
	for _, p := range packets {
		for _, form := range forms {
			if bytes.Contains(p.Payload, form) {
				return p, true
			}
		}
	}
	return Packet{}, false
}

// formsOf returns the byte strings that reveal a value.
func formsOf(value []byte) [][]byte {
	forms := [][]byte{value}
	for _, encoding := range []struct {
		encode      func(dst, src []byte) []byte
		groupBytes  int // bytes that are encoded together
		charBits    int // bits in each character
		ignoresCase bool
	}{
		{hex.AppendEncode, 1, 4, true},
		{base32.StdEncoding.AppendEncode, 5, 5, true},
		{base64.StdEncoding.AppendEncode, 3, 6, false},
		{base64.URLEncoding.AppendEncode, 3, 6, false},
	} {
		// As part of a longer message, the value can begin anywhere in a group. Keep only the characters
		// that do not depend on the bytes around it.
		for offset := range encoding.groupBytes {
			message := append(make([]byte, offset), value...)
			first := (8*offset + encoding.charBits - 1) / encoding.charBits
			end := 8 * len(message) / encoding.charBits
			form := encoding.encode(nil, message)[first:end]

			if encoding.ignoresCase {
				forms = append(forms, bytes.ToLower(form), bytes.ToUpper(form))
			} else {
				forms = append(forms, form)
			}
		}
	}
	return forms
}
