package modbus

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

func fromHex(text string) []byte {
	p, err := hex.DecodeString(strings.ReplaceAll(text, " ", ""))
	if err != nil {
		panic(err)
	}
	return p
}

// serverBytes lists what a server might send after two requests with transaction IDs 1 and 2, of which the first
// has timed out.
var serverBytes = []struct {
	name, unit, bytes string
	want              string // frames are shown without their CRC
}{
	{"the answer", "01", "0002 0000 0005 01 03 02 002a", "answer 010302002a after 1s; "},
	{"an exception", "01", "0002 0000 0003 01 83 02", "answer 018302 after 1s; "},
	{"an unusual byte count", "01", "0002 0000 0007 01 03 04 002a 002b", "answer 010304002a002b after 1s; "},
	{"a late answer first", "01", "0001 0000 0005 01 03 02 0007  0002 0000 0005 01 03 02 002a", "late 0103020007 after 11s; answer 010302002a after 1s; "},
	{"a late answer whose values look like the answer", "01", "0001 0000 000f 01 03 0c 00 0002 0000 0005 01 03 02 0007", "late 01030c000002000000050103020007 after 11s; "},
	{"the answer twice", "01", "0001 0000 0003 01 83 02  0002 0000 0005 01 03 02 002a  0002 0000 0005 01 03 02 0007", "late 018302 after 11s; answer 010302002a after 1s; noise 11"},
	{"a number that was never sent", "01", "0001 0000 0005 01 03 02 0007  0000 0000 0005 01 03 02 002a", "late 0103020007 after 11s; misfit; "},
	{"a swapped number", "01", "0200 0000 0005 01 03 02 002a", "answer 010302002a after 1s; "},
	{"a swapped number from a server that repeats them", "01", "0001 0000 0005 01 03 02 0007  0200 0000 0005 01 03 02 002a", "late 0103020007 after 11s; misfit; "},
	{"another unit", "01", "0002 0000 0005 02 03 02 002a", "misfit; "},
	{"unit 1 answers as 255", "01", "0002 0000 0005 ff 03 02 002a", "answer 010302002a after 1s; "},
	{"unit 1 answers as 255, with another size", "01", "0002 0000 0007 ff 03 04 002a 002b", "misfit; "},
	{"another function", "01", "0002 0000 0005 01 04 02 002a", "misfit; "},
	{"a length that is too long", "01", "0002 0000 0006 01 03 02 002a", "answer 010302002a after 1s; "},
	{"a length that is too short", "01", "0002 0000 0003 01 03 02 002a", "answer 010302002a after 1s; "},
	{"an exception that claims a byte more", "01", "0002 0000 0004 01 83 02", "answer 018302 after 1s; "},
	{"an exception that claims a byte less", "01", "0002 0000 0002 01 83 02", "answer 018302 after 1s; "},
	{"unit 0 answers as 1", "00", "0002 0000 0005 01 03 02 002a", "answer 000302002a after 1s; "},
	{"unit 255 answers as 1", "ff", "0002 0000 0005 01 03 02 002a", "answer ff0302002a after 1s; "},
	{"a heartbeat first", "01", "51  0002 0000 0005 01 03 02 002a", "answer 010302002a after 1s; noise 1"},
	{"a greeting with a header in it", "01", "ffff ffff 0000 00f0  0002 0000 0005 01 03 02 002a", "answer 010302002a after 1s; noise 8"},
	{"a length beyond a frame", "01", "0002 0000 00ff 01 03 fc ffff ffff ffff", "noise 10"},
	{"RTU", "01", "01 03 02 002a 399b", "noise 2"},
}

// askedTwice returns a wire that has sent the request at 0, and again at 10 s.
func askedTwice(request []byte) *ServerWire {
	w := NewServerWire(&Config{Server: true}, 0)
	w.Begin(0, request)
	w.GiveUp(10 * time.Second)
	w.Begin(10*time.Second, request)
	return w
}

// hearInPieces feeds the bytes to the wire in chunks at 11 s, and describes the decoded frames.
func hearInPieces(w *ServerWire, all []byte, size int) (text string) {
	noise := 0
	for piece := range slices.Chunk(all, size) {
		w.Receive(11*time.Second, piece)
		heard, _ := w.Listen(11 * time.Second)
		for _, h := range heard {
			if h.Kind == HeardNoise {
				noise += len(h.Frame)
			} else if h.Kind == HeardMisfit {
				text += "misfit; "
			} else if IsFrame(h.Frame) {
				text += fmt.Sprintf("%s %x after %v; ", map[HeardKind]string{HeardResponse: "answer", HeardLate: "late"}[h.Kind], h.Frame[:len(h.Frame)-crcSize], h.Took)
			}
		}
	}
	if noise > 0 {
		text += fmt.Sprint("noise ", noise)
	}
	return text
}

func TestServerWire(t *testing.T) {
	for _, test := range serverBytes {
		all := fromHex(test.bytes)
		for size := 1; size <= len(all); size++ {
			if got := hearInPieces(askedTwice(Seal(fromHex(test.unit+"03 002a 0001"))), all, size); got != test.want {
				t.Errorf("%s, in pieces of %d: %q, want %q", test.name, size, got, test.want)
			}
		}
	}
}

func TestServerWireNumbers(t *testing.T) {
	w, request := NewServerWire(&Config{Server: true}, 0xfffd), Seal(fromHex("01 03 002a 0001"))
	for _, number := range []string{"fffe", "0001"} { // ffff and 0000 are skipped, because swapping their bytes has no effect
		w.Encode(request) // encoding without sending must not use up an ID
		if got, want := w.Encode(request), fromHex(number+"0000 0006 01 03 002a 0001"); !bytes.Equal(got, want) {
			t.Errorf("the request is % x, want % x", got, want)
		}
		w.Begin(0, request)
		w.GiveUp(0)
	}

	w.Receive(0, fromHex("fffe 0000 0005 01"))
	w.Reopen(0) // discards the partial frame
	if got, want := hearInPieces(w, fromHex("0001 0000 0003 01 83 02"), 9), "late 018302 after 11s; "; got != want {
		t.Errorf("decoded %q after the reopen, want %q", got, want)
	}

	for range 3 * maxTransactions {
		w.Begin(0, request)
		w.GiveUp(0)
	}
	if len(w.sent) != maxTransactions {
		t.Errorf("the wire remembers %d requests, want %d", len(w.sent), maxTransactions)
	}
}

func FuzzServerWire(f *testing.F) {
	for _, test := range serverBytes {
		f.Add(fromHex(test.bytes), uint8(3))
	}

	f.Fuzz(func(t *testing.T, all []byte, size uint8) {
		w, answers := askedTwice(Seal(fromHex("01 03 002a 0001"))), 0
		now := 10 * time.Second
		for piece := range slices.Chunk(all, int(size)+1) {
			now += 100 * time.Millisecond
			if w.Receive(now, piece); len(w.partial) >= tcpHeader+maxFrame-crcSize || len(w.unnumbered.recent) > maxTransactions+1 {
				t.Fatalf("the wire keeps %d bytes and %d recent entries, want both within their limits", len(w.partial), len(w.unnumbered.recent))
			}

			heard, _ := w.Listen(now)
			for _, h := range heard {
				if h.Kind != HeardResponse {
					continue
				}
				answers++
				if answers > 1 {
					t.Fatalf("got a second response, % x, want at most one", h.Frame)
				}
				if !IsFrame(h.Frame) {
					t.Fatalf("response % x is not a valid frame", h.Frame)
				}
				if h.Frame[0] != 1 || h.Frame[1]&^exceptionBit != 3 {
					t.Fatalf("response = % x, want unit 1 and function 3", h.Frame)
				}
				if !bytes.Contains(all, h.Frame[1:len(h.Frame)-crcSize]) {
					t.Fatalf("response % x does not occur in the input", h.Frame)
				}
			}
		}
	})
}
