package tunnel

import (
	"bytes"
	"fmt"
	"net/netip"
	"os"
	"testing"
)

var (
	senderAddr   = newMeshAddr(netip.MustParseAddr("fd01:203:405:607:1112:1314:1516:1718"))
	receiverAddr = newMeshAddr(netip.MustParseAddr("fd01:203:405:607:2122:2324:2526:2728"))
)

// encode returns a packet from a member to receiverAddr.
func encode(from meshAddr, isCompact bool, kind byte, payload []byte) []byte {
	to := &peer{addr: receiverAddr}
	to.usesCompact.Store(isCompact)
	half := len(payload) / 2
	p := newEndpoint(from, nil, nil).build(to, kind, payload[:half], payload[half:])
	return p.buf[:p.n]
}

func TestHeadersGolden(t *testing.T) {
	payload := []byte("abcdefghijklmnopqrstuvwxyz")
	got := fmt.Sprintf("%x\n%x\n", encode(senderAddr, false, 2, payload), encode(senderAddr, true, 2, payload))
	if want, err := os.ReadFile("testdata/headers.hex"); got != string(want) {
		t.Errorf("the packets are\n%swant\n%s(%v)", got, want, err)
	}
}

func TestEveryPayloadSizeSurvivesBothHeaders(t *testing.T) {
	all := make([]byte, MaxPayload)
	for i := range all {
		all[i] = byte(i + 1)
	}

	for size := range MaxPayload + 1 {
		for _, isCompact := range []bool{false, true} {
			want := size + 49
			if isCompact && size >= 20 {
				want = size + 20
			}
			b := encode(senderAddr, isCompact, 3, all[:size])
			if len(b) != want {
				t.Fatalf("compact %v: %d bytes became a packet of %d, want %d", isCompact, size, len(b), want)
			}

			d, ok := parsePacket(b, receiverAddr)
			isSame := d.from == senderAddr.iid && d.kind == 3 && bytes.Equal(d.payload, all[:size])
			if !ok || !isSame || !d.acceptsCompact {
				t.Fatalf("compact %v: %d bytes were parsed as %+v, %v; want what was sent", isCompact, size, d, ok)
			}
		}
	}
}

func TestMalformedPacketsAreDropped(t *testing.T) {
	with := func(isCompact bool, at int, value byte) []byte {
		b := encode(senderAddr, isCompact, 2, make([]byte, 30))
		b[at] = value
		return b
	}
	for name, b := range map[string][]byte{
		"empty":                     nil,
		"unknown header":            with(true, 0, 0x62),
		"full, wrong length":        with(false, 5, 1),
		"full, not UDP":             with(false, 6, 6),
		"full, wrong UDP length":    with(false, 45, 1),
		"full, other receiver":      with(false, 39, 0),
		"compact, wrong length":     with(true, 5, 1),
		"compact, other receiver":   with(true, 31, 0),
		"compact, too short":        with(true, 5, 0)[:ipv6HeaderLen-1],
		"compact, beyond the bound": encode(senderAddr, true, 2, make([]byte, MaxPayload+1)),
	} {
		if d, ok := parsePacket(b, receiverAddr); ok {
			t.Errorf("%s: parsed as %+v, want it dropped", name, d)
		}
	}
}

// FuzzParsePacket checks that an accepted packet is within the bound, and is attributed to the member to which
// WireGuard assigns its source.
func FuzzParsePacket(f *testing.F) {
	twin := meshAddr{senderAddr.cluster, senderAddr.cluster}
	for _, from := range []meshAddr{senderAddr, twin, {senderAddr.iid, receiverAddr.iid}} {
		for _, size := range []int{0, minCompactPayload, MaxPayload} {
			f.Add(encode(from, false, 2, make([]byte, size)))
			f.Add(encode(from, true, 2, make([]byte, size)))
		}
	}

	f.Fuzz(func(t *testing.T, b []byte) {
		d, ok := parsePacket(bytes.Clone(b), receiverAddr)
		if !ok {
			return
		}
		if len(d.payload) > MaxPayload {
			t.Fatalf("the payload has %d bytes, want at most %d", len(d.payload), MaxPayload)
		}

		from, source := meshAddr{receiverAddr.cluster, d.from}, netip.AddrFrom16([16]byte(b[8:24]))
		var sender [16]byte
		from.put(sender[:])
		allowed := AllowedIPs(netip.AddrFrom16(sender))

		isAllowed := false
		for _, prefix := range allowed {
			isAllowed = isAllowed || prefix.Contains(source)
		}
		if !isAllowed {
			t.Fatalf("a packet from %v is attributed to the member with %v", source, allowed)
		}

		if b[0] == compactMark {
			if again := encode(from, true, d.kind, d.payload); !bytes.Equal(again, b) {
				t.Fatalf("%x was encoded again as %x", b, again)
			}
		}
	})
}
