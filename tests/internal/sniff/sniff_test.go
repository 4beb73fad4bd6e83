package sniff

import (
	"encoding/base32"
	"encoding/base64"
	"fmt"
	"math"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/tests/scope"
)

func TestMain(m *testing.M) {
	scope.Restrict(scope.None)
	goleak.VerifyTestMain(m)
}

// TestFindEncoded encodes messages that have a value at different offsets. Find must see that value in each
// encoding, and must not see a similar one.
func TestFindEncoded(t *testing.T) {
	const value, similar = "door \xff\xff\xff code 1234", "door \xff\xff\xff code 1334"
	for offset := range 6 {
		message := []byte(strings.Repeat("\xff", offset) + value + "\xff")
		for _, text := range []string{
			string(message), fmt.Sprintf("%x", message), fmt.Sprintf("%X", message),
			base32.StdEncoding.EncodeToString(message), strings.ToLower(base32.StdEncoding.EncodeToString(message)),
			base64.StdEncoding.EncodeToString(message), base64.RawURLEncoding.EncodeToString(message),
		} {
			for sought, want := range map[string]bool{value: true, similar: false} {
				if _, got := Find([]Packet{{Payload: []byte(text)}}, []byte(sought)); got != want {
					t.Errorf("search for %q in %q: found is %v, want %v", sought, text, got, want)
				}
			}
		}
	}
}

// TestMaskedFrame splits the masked "Hello" of RFC 6455 section 5.7 over segments that are reordered and
// overlap, and whose sequence numbers wrap. The word must be found, and a missing segment must be an error.
func TestMaskedFrame(t *testing.T) {
	const stream = "GET / HTTP/1.1\r\nUpgrade: websocket\r\n\r\n\x81\x85\x37\xfa\x21\x3d\x7f\x9f\x4d\x51\x58"
	syn := Packet{Kind: Segment, isSYN: true, sequence: math.MaxUint32 - 10}
	segment := func(from, to int) Packet {
		return Packet{Kind: Segment, sequence: syn.sequence + 1 + uint32(from), Payload: []byte(stream[from:to])}
	}
	head, middle, tail := segment(0, 20), segment(15, len(stream)-2), segment(len(stream)-2, len(stream))

	all, err := contents([]Packet{syn, head, tail, middle, head})
	if err != nil {
		t.Fatal(err)
	}
	if p, _ := Find(all, []byte("Hello")); p.Kind != Frame {
		t.Errorf("no frame contains Hello; the contents are %v", all)
	}

	if _, err := contents([]Packet{syn, head, tail}); err == nil {
		t.Error("a stream with a missing segment was accepted, want an error")
	}
}
