package gossip

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/serialspan/serialspan/mesh/identity"
)

// wiretap connects real memberlist instances, and records their traffic.
type wiretap struct {
	mu      sync.Mutex
	ends    map[string]*wiretapEnd // by name
	packets [][]byte
	streams []*bytes.Buffer // one for each direction
}

// wiretapEnd is the transport of one memberlist.
type wiretapEnd struct {
	tap     *wiretap
	id      identity.NodeID
	packets chan *memberlist.Packet
	streams chan net.Conn
}

var _ memberlist.NodeAwareTransport = (*wiretapEnd)(nil)

func (e *wiretapEnd) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return tappedAddress(e.id).AsSlice(), port, nil
}
func (e *wiretapEnd) PacketCh() <-chan *memberlist.Packet { return e.packets }
func (e *wiretapEnd) StreamCh() <-chan net.Conn           { return e.streams }
func (e *wiretapEnd) Shutdown() error                     { return nil }

func (e *wiretapEnd) WriteTo([]byte, string) (time.Time, error) { panic("names are required") }
func (e *wiretapEnd) DialTimeout(string, time.Duration) (net.Conn, error) {
	panic("names are required")
}

func (e *wiretapEnd) WriteToAddress(b []byte, to memberlist.Address) (time.Time, error) {
	e.tap.mu.Lock()
	defer e.tap.mu.Unlock()
	e.tap.packets = append(e.tap.packets, bytes.Clone(b))
	e.tap.ends[to.Name].packets <- &memberlist.Packet{Buf: bytes.Clone(b), From: &net.UDPAddr{}, Timestamp: time.Now()}
	return time.Now(), nil
}

func (e *wiretapEnd) DialAddressTimeout(to memberlist.Address, _ time.Duration) (net.Conn, error) {
	near, far := net.Pipe()
	e.tap.mu.Lock()
	defer e.tap.mu.Unlock()
	e.tap.ends[to.Name].streams <- e.tap.listen(far)
	return e.tap.listen(near), nil
}

// tappedStream records the bytes that are written to a stream.
type tappedStream struct {
	net.Conn
	sent *bytes.Buffer
}

func (s tappedStream) Write(b []byte) (int, error) { s.sent.Write(b); return s.Conn.Write(b) }

func (w *wiretap) listen(conn net.Conn) net.Conn {
	s := tappedStream{conn, &bytes.Buffer{}}
	w.streams = append(w.streams, s.sent)
	return s
}

func tappedAddress(id identity.NodeID) netip.Addr { return netip.AddrFrom16(id) }

// start runs a real memberlist with the configuration that Gossip uses.
func (w *wiretap) start(t *testing.T, id identity.NodeID) *memberlist.Memberlist {
	t.Helper()
	cfg := required(id)
	cfg.Meta = func() []byte { return testRecord(id, 1, 0) }
	g, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	c := g.memberlistConfig()
	end := &wiretapEnd{tap: w, id: id, packets: make(chan *memberlist.Packet, 1000), streams: make(chan net.Conn, 10)}
	w.ends[id.String()], c.Transport = end, end
	list, err := memberlist.Create(c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = list.Shutdown() })
	return list
}

// TestRealMessages makes the real memberlist produce every type of message that this package parses. It fails if a
// memberlist upgrade changes the wire format.
func TestRealMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // let outstanding pings time out
		w := &wiretap{ends: make(map[string]*wiretapEnd)}
		a, b, silent := identity.NodeID{1}, identity.NodeID{2}, identity.NodeID{3}
		list := w.start(t, a)
		w.start(t, b)
		silentList := w.start(t, silent)

		full := func(id identity.NodeID) memberlist.Address {
			return memberlist.Address{Name: id.String(), Addr: netip.AddrPortFrom(tappedAddress(id), port).String()}
		}
		for _, id := range []identity.NodeID{b, silent} {
			if _, err := list.Join([]string{id.String() + "/" + full(id).Addr}); err != nil {
				t.Fatal(err)
			}
		}
		if err := list.SendToAddress(full(b), []byte("frame")); err != nil {
			t.Fatal(err)
		}

		time.Sleep(time.Minute)
		if err := silentList.Shutdown(); err != nil { // simulate a crash by not calling Leave
			t.Fatal(err)
		}
		time.Sleep(2 * time.Minute)

		// memberlist responds to an unknown stream type with an error message.
		stream, err := w.ends[a.String()].DialAddressTimeout(full(b), time.Second)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = stream.Write([]byte{10})
		answer, _ := io.ReadAll(stream)
		if _, err := readExchange(bufio.NewReader(bytes.NewReader(answer))); err == nil || len(answer) == 0 || answer[0] != typeError {
			t.Errorf("the response is %x and readExchange returned %v, want an error message and an error", answer, err)
		}

		w.mu.Lock()
		defer w.mu.Unlock()
		w.checkPackets(t, a, b, silent)
		w.checkStreams(t, a, b, silent)
	})
}

func (w *wiretap) checkPackets(t *testing.T, a, b, silent identity.NodeID) {
	seen := make(map[byte]bool)
	for _, packet := range w.packets {
		inner := packet
		if packet[0] == typeChecked {
			seen[typeChecked], inner = true, packet[checkedHeader:]
		}
		seen[inner[0]] = true

		all := messagesIn(packet)
		if len(all) == 0 {
			t.Errorf("no message is found in %x", packet)
		}
		for _, m := range all {
			seen[m[0]] = true
			if m[0] == typeUser {
				if string(m[1:]) != "frame" {
					t.Errorf("the user message is %q, want \"frame\"", m[1:])
				}
				continue
			}

			s, err := readStatement(m)
			if err != nil {
				t.Errorf("readStatement(%x): %v", m, err)
			}

			var again []byte
			switch s.kind {
			case typeAlive:
				again = aliveMessage(Record{ID: s.member, Order: uint32(s.order)}, testRecord(s.member, 1, 0), tappedAddress(s.member))
			case typeSuspect, typeDead:
				again = suspectMessage(silent, 1, s.author)
				again[0] = s.kind
			case typePing, typeIndirectPing:
				if all := []identity.NodeID{a, b, silent}; !slices.Contains(all, s.member) || !slices.Contains(all, s.author) || s.author == s.member {
					t.Errorf("parsed a ping as %+v, want two different known members", s)
				}
			}

			// Rumours are deduplicated by their bytes, so our encoding must match memberlist's exactly.
			if isRumour(m) && !bytes.Equal(m, again) {
				t.Errorf("we encode the rumour as %x, want memberlist's %x", again, m)
			}
		}
	}

	for _, kind := range []byte{
		typePing, typeIndirectPing, typeAck, typeSuspect, typeAlive, typeDead, typeCompound, typeUser, typeNack, typeChecked,
	} {
		if !seen[kind] {
			t.Errorf("memberlist has sent no message of type %d", kind)
		}
	}
}

// checkStreams parses and re-encodes the state exchanges of the two joins. At least one must list several members.
func (w *wiretap) checkStreams(t *testing.T, all ...identity.NodeID) {
	most := 0
	for _, sent := range w.streams[:4] {
		r := bufio.NewReader(bytes.NewReader(sent.Bytes()))
		e, err := readExchange(r)
		if err != nil || !e.join {
			t.Fatalf("readExchange(%x) = %+v, %v; want a join", sent.Bytes(), e, err)
		}

		again := e.append(nil)
		for range e.count {
			s, err := readMember(r)
			if err != nil || s.kind != typeAlive {
				t.Errorf("readMember = %+v, %v; want an alive member", s, err)
			}
			if !slices.Contains(all, s.member) {
				t.Errorf("member = %v, want one of %v", s.member, all)
			}
			if want := testRecord(s.member, 1, 0); !bytes.Equal(s.record, want) {
				t.Errorf("record = %x, want %x", s.record, want)
			}
			again = s.appendMember(again, tappedAddress(s.member))
		}
		if !bytes.Equal(again, sent.Bytes()) {
			t.Errorf("we encode the exchange as %x, want memberlist's %x", again, sent.Bytes())
		}
		most = max(most, int(e.count))
	}

	if most < 2 {
		t.Error("no exchange has several members")
	}
}

func messages(sizes ...int) [][]byte {
	var all [][]byte
	for i, size := range sizes {
		all = append(all, bytes.Repeat([]byte{byte(i + 1)}, size))
	}
	return all
}

// Messages are packed in order, and share a packet for as long as they fit.
func TestPackets(t *testing.T) {
	rows := map[string]struct {
		messages [][]byte
		packets  int
	}{
		"none":         {nil, 0},
		"one":          {messages(100), 1},
		"two fit":      {messages(500, packetBudget-500-2-2*2), 1},
		"two too long": {messages(500, packetBudget-500-2-2*2+1), 2},
		"one fills it": {messages(packetBudget, 10, 10), 2},
		"many small":   {messages(slices.Repeat([]int{1}, 300)...), 2},
	}

	for name, row := range rows {
		all := packets(row.messages)
		var again [][]byte
		for _, p := range all {
			if len(p) > packetBudget {
				t.Errorf("%s: a packet has %d bytes, want at most %d", name, len(p), packetBudget)
			}
			again = append(again, messagesIn(p)...)
		}
		if len(all) != row.packets || !slices.EqualFunc(again, row.messages, bytes.Equal) {
			t.Errorf("%s: %d packets with %d messages, want %d with %d", name, len(all), len(again), row.packets, len(row.messages))
		}
	}
}

// FuzzMessagesIn parses arbitrary packets, and checks that the messages survive being packed and parsed again.
func FuzzMessagesIn(f *testing.F) {
	f.Add(packets(messages(3, 4))[0])
	f.Add([]byte{typeChecked, 0, 0, 0, 0, typeAlive, 1})
	f.Add([]byte{typeCompound, 2, 0, 1, 0})

	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) > MaxPacket {
			return
		}

		all := messagesIn(b)
		var again [][]byte
		for _, p := range packets(all) {
			// A lone message is sent unwrapped, so do not unpack it even if it looks like a compound packet.
			if len(all) == 1 || p[0] != typeCompound && p[0] != typeChecked {
				again = append(again, p)
			} else {
				again = append(again, messagesIn(p)...)
			}
		}

		if len(all) < maxCompound && !slices.EqualFunc(again, all, bytes.Equal) {
			t.Errorf("packet %x: the repacked messages are %x, want %x", b, again, all)
		}
	})
}
