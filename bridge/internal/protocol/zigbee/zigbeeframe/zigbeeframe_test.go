package zigbeeframe_test

import (
	"bytes"
	"encoding/hex"
	"testing"

	"github.com/serialspan/serialspan/bridge/internal/protocol/zigbee/zigbeeframe"
)

var frames = map[string]string{
	"ASH, an ACK":                   "8160597e",
	"ASH, with escapes":             "25427d5e7d317d5da8568c4f7e",
	"ZNP, a ping":                   "fe00210120",
	"ZNP, with a ping as its data":  "fe07240107fe0021012009d2",
	"deCONZ, the state of a device": "c00701000800000000f0ffc0",
	"deCONZ, with escapes":          "c007dbdc000800dbdd000056fec0",
}

// TestRest calls Rest at every offset of three consecutive frames.
func TestRest(t *testing.T) {
	for name, text := range frames {
		frame, err := hex.DecodeString(text)
		if err != nil {
			t.Fatal(err)
		}
		p := bytes.Repeat(frame, 3)
		for border := range len(p) + 1 {
			want := (len(p) - border) % len(frame)
			if have, found := zigbeeframe.Rest(p, border); have != want || found != (border > 0) {
				t.Errorf("%s: %d bytes after %d, want %d", name, have, border, want)
			}
		}
	}
}

func TestRestOfOtherBytes(t *testing.T) {
	for name, p := range map[string]string{
		"lines":                 "unlock~\nunlock~\n",
		"ASH with a wrong CRC":  "\x81\x60\x58\x7e",
		"ASH without its end":   "\x81\x60\x59",
		"ZNP with a wrong sum":  "\xfe\x00\x21\x01\x21",
		"ZNP without its end":   "\xfe\x02\x21\x01\x22\x00",
		"SLIP with a wrong sum": "\xc0\x07\x01\x00\x08\x00\x00\x00\x00\xf1\xff\xc0",
	} {
		for border := range len(p) + 1 {
			if have, found := zigbeeframe.Rest([]byte(p), border); have != 0 || found {
				t.Errorf("%s: %d bytes after %d, want none", name, have, border)
			}
		}
	}
}

func FuzzRest(f *testing.F) {
	for _, text := range frames {
		frame, _ := hex.DecodeString(text)
		f.Add(frame[:2], frame[2:])
	}
	f.Fuzz(func(t *testing.T, before, after []byte) {
		n, _ := zigbeeframe.Rest(append(bytes.Clone(before), after...), len(before))
		if n < 0 || n > len(after) || n >= zigbeeframe.MaxFrame {
			t.Errorf("Rest = %d, want 0 to %d and less than MaxFrame", n, len(after))
		}
	})
}
