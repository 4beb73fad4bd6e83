package tunnel

import (
	"bytes"
	"encoding/binary"
	"net/netip"
	"testing"
	"time"
)

func halfOf(part byte, number uint32, data string) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{part}, number), data...)
}

func TestHalvesOnTheWire(t *testing.T) {
	addr := newMeshAddr(netip.MustParseAddr("fd00::1"))
	tunnel := &Tunnel{ep: newEndpoint(addr, nil, nil), cfg: Config{Now: func() time.Duration { return 0 }}}
	for i, p := range tunnel.split(&peer{addr: addr}, 2, []byte("ab"), []byte("cdef")) {
		want := [2]string{"\x07\x01\x00\x00\x00\x01\x02ab", "\x07\x02\x00\x00\x00\x01cdef"}[i]
		if got := string(p.buf[innerHeader:p.n]); got != want {
			t.Errorf("half %d is %q, want %q", i+1, got, want)
		}
	}
}

func TestLongestWholeFitsIPv6ThroughARelay(t *testing.T) {
	if got := 48 + WireSize(16+WireSize(MaxWhole)); got > 1280 {
		t.Errorf("the packet has %d bytes, want at most 1280", got)
	}
}

func TestJoin(t *testing.T) {
	type arrival struct {
		at   time.Duration
		half []byte
		want string
	}
	others := func(n uint32) (all []arrival) {
		for i := range n {
			all = append(all, arrival{1, halfOf(firstHalf, 100+i, "x"), ""})
		}
		return all
	}

	first, second := halfOf(firstHalf, 7, "ab"), halfOf(secondHalf, 7, "cd")
	for name, arrivals := range map[string][]arrival{
		"in order":        {{0, first, ""}, {0, second, "abcd"}, {0, second, ""}},
		"overtaken":       {{0, second, ""}, {halfTimeout, first, "abcd"}},
		"too late":        {{0, first, ""}, {halfTimeout + 1, second, ""}},
		"the same twice":  {{0, first, ""}, {0, first, ""}},
		"another number":  {{0, first, ""}, {0, halfOf(secondHalf, 8, "cd"), ""}},
		"15 others wait":  append(append([]arrival{{0, first, ""}}, others(15)...), arrival{2, second, "abcd"}),
		"16 push it away": append(append([]arrival{{0, first, ""}}, others(16)...), arrival{2, second, ""}),
	} {
		var j reassembler
		for i, a := range arrivals {
			if got, ok := j.join(a.at, a.half, nil); !ok || string(got) != a.want {
				t.Errorf("%s: half %d gives %q, %v; want %q", name, i, got, ok, a.want)
			}
		}
	}
}

func FuzzJoin(f *testing.F) {
	f.Add(bytes.Join([][]byte{halfOf(firstHalf, 1, "a"), halfOf(secondHalf, 1, "b"), halfOf(3, 1, "c"), {1}}, []byte{0xff}))
	f.Add(append(halfOf(firstHalf, 1, ""), make([]byte, maxHalf+1)...))
	f.Fuzz(func(t *testing.T, data []byte) {
		var j reassembler
		for half := range bytes.SplitSeq(data, []byte{0xff}) {
			whole, ok := j.join(0, half, nil)
			if len(whole) > 1+MaxPayload {
				t.Fatalf("join(%x) returned %d bytes, want at most %d", half, len(whole), 1+MaxPayload)
			}
			if whole != nil && (!ok || len(whole) < 2) {
				t.Fatalf("join(%x) = %d bytes, %v; want at least 2 bytes and true", half, len(whole), ok)
			}
			if len(j.waiting) > maxHalves {
				t.Fatalf("%d halves are waiting, want at most %d", len(j.waiting), maxHalves)
			}
		}
	})
}

func TestAskForAHalf(t *testing.T) {
	var j reassembler
	j.join(1, halfOf(firstHalf, 5, "a later datagram arrives whole"), nil)
	j.join(2, halfOf(firstHalf, 6, "a"), nil)
	j.join(2, halfOf(secondHalf, 6, "b"), nil)
	j.join(3, halfOf(firstHalf, 7, "ab"), nil)
	j.join(4, halfOf(secondHalf, 8, "cd"), nil)
	if request, next := j.request(requestAfter); request != nil || next != 3 {
		t.Errorf("before the timeout, request = %q, %v; want nil, 3ns", request, next)
	}
	for _, want := range []string{"\x82\x00\x00\x00\x07", "\x81\x00\x00\x00\x08", ""} {
		if request, _ := j.request(2 * requestAfter); string(request) != want {
			t.Errorf("request %q, want %q", request, want)
		}
	}
	if whole, _ := j.join(requestedTimeout, halfOf(secondHalf, 7, "cd"), nil); string(whole) != "abcd" {
		t.Errorf("the resent half gives %q, want \"abcd\"", whole)
	}
}

func TestOnlyARecentHalfIsSentAgainAndOnlyOnce(t *testing.T) {
	var s sentHalves
	s.keep(10, 1, []byte("one"))
	for _, c := range []struct {
		number uint32
		after  time.Duration
		want   string
	}{{1 + keptDatagrams, 0, ""}, {1, 11, ""}, {1, 10, "one"}, {1, 10, ""}} {
		if got := s.remove(c.number, c.after); string(got) != c.want {
			t.Errorf("remove(%d, %v) = %q, want %q", c.number, c.after, got, c.want)
		}
	}
}

func TestOnlyOldHalvesAreReleased(t *testing.T) {
	var s sentHalves
	s.keep(10, 1, []byte("old"))
	s.keep(20, 2, []byte("new"))
	s.release(20)
	if old, recent := s.remove(1, 0), s.remove(2, 0); old != nil || string(recent) != "new" {
		t.Errorf("kept %q and %q, want only \"new\"", old, recent)
	}
}

func FuzzParseAsk(f *testing.F) {
	f.Add(halfOf(requestFlag|secondHalf, 7, ""))
	f.Add(halfOf(requestFlag, 7, ""))
	f.Fuzz(func(t *testing.T, data []byte) {
		part, number, ok := parseHalfRequest(data)
		if !ok {
			return
		}
		if part != firstHalf && part != secondHalf {
			t.Fatalf("parseHalfRequest(%x) returned part %d, want %d or %d", data, part, firstHalf, secondHalf)
		}
		if again := halfOf(requestFlag|part, number, ""); !bytes.Equal(again, data) {
			t.Fatalf("re-encoded request = %x, want %x", again, data)
		}
	})
}
