package plane_test

import (
	"bytes"
	"encoding/hex"
	"flag"
	"os"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/plane"
)

var update = flag.Bool("update", false, "write the golden files anew")

// heard is a datagram that a plane has delivered.
type heard struct {
	kind        plane.Kind
	from, other identity.NodeID // other is the third member in a Relay or Relayed message
	payload     string
}

// listen returns a new plane, and a function that returns the datagrams delivered since its last call.
func listen(t testing.TB) (*plane.Plane, func() []heard) {
	t.Helper()
	var passed []heard
	note := func(kind plane.Kind) plane.PassFunc {
		return func(from, other identity.NodeID, message []byte) {
			passed = append(passed, heard{kind, from, other, string(message)})
		}
	}
	p := plane.New(plane.Config{Relay: note(plane.Relay), Relayed: note(plane.Relayed)})

	return p, func() []heard {
		all := passed
		passed = nil
		for kind, conn := range map[plane.Kind]*plane.Conn{plane.Gossip: p.Gossip(), plane.QUIC: p.QUIC()} {
			for {
				// Queue an end marker, so that the read cannot block.
				p.Deliver(identity.NodeID{}, kind, []byte("end"))
				buffer := make([]byte, 2000)
				n, from, err := conn.ReadFrom(buffer)
				if err != nil {
					t.Fatal(err)
				}
				if id, _ := plane.NodeOf(from); id.IsZero() {
					break
				} else {
					all = append(all, heard{kind: kind, from: id, payload: string(buffer[:n])})
					if _, _, err := conn.ReadFrom(buffer); err != nil { // discard the end marker
						t.Fatal(err)
					}
				}
			}
		}
		return all
	}
}

// TestGolden pins one example of each datagram format in the package comment. Each is a kind byte followed by the
// payload for that kind.
func TestGolden(t *testing.T) {
	var sent []byte
	sender := plane.New(plane.Config{Send: func(_ identity.NodeID, kind plane.Kind, payload []byte, _ bool) error {
		sent = append([]byte{byte(kind)}, payload...)
		return nil
	}})
	member, third := identity.NodeID{1, 2, 3}, identity.NodeID{15: 0xff}
	write := func(conn *plane.Conn, text string) []byte {
		if _, err := conn.WriteTo([]byte(text), plane.Addr{ID: member}); err != nil {
			t.Fatal(err)
		}
		return bytes.Clone(sent)
	}
	numbered := func() []byte {
		sender.SetNumbered(member, true)
		write(sender.QUIC(), "first")
		return write(sender.QUIC(), "second")
	}

	rows := []struct {
		name     string
		datagram []byte
		want     heard
	}{
		{"gossip", write(sender.Gossip(), "memberlist"), heard{kind: plane.Gossip, from: member, payload: "memberlist"}},
		{"quic", write(sender.QUIC(), "quic packet"), heard{kind: plane.QUIC, from: member, payload: "quic packet"}},
		{"numbered", numbered(), heard{kind: plane.QUIC, from: member, payload: "second"}},
		{"relay", append(append([]byte{3}, third[:]...), "to third"...), heard{plane.Relay, member, third, "to third"}},
		{"relayed", append(append([]byte{4}, third[:]...), "of third"...), heard{plane.Relayed, member, third, "of third"}},
	}

	var text strings.Builder
	for _, row := range rows {
		text.WriteString(hex.EncodeToString(row.datagram) + "\n")
	}
	const file = "testdata/datagrams.hex"
	if *update {
		if err := os.WriteFile(file, []byte(text.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	golden, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if text.String() != string(golden) {
		t.Errorf("datagrams differ from %s:\n%s", file, text.String())
	}

	receiver, out := listen(t)
	for i, line := range strings.Fields(string(golden)) {
		datagram, err := hex.DecodeString(line)
		if err != nil {
			t.Fatal(err)
		}
		receiver.Deliver(member, plane.Kind(datagram[0]), datagram[1:])
		if got := out(); len(got) != 1 || got[0] != rows[i].want {
			t.Errorf("%s: delivered %v, want %v", rows[i].name, got, rows[i].want)
		}
	}
}

// FuzzDeliver checks that every datagram is either delivered once and intact to the reader for its kind, or
// dropped and counted.
func FuzzDeliver(f *testing.F) {
	f.Add(byte(plane.Gossip), []byte("x"))
	f.Add(byte(plane.QUIC), make([]byte, 1401))
	f.Add(byte(plane.Relay), make([]byte, identity.NodeIDLen))
	f.Add(byte(plane.Relayed), make([]byte, identity.NodeIDLen+1))
	f.Add(byte(5), []byte{})
	f.Add(byte(plane.QUIC)|31<<3, []byte("numbered"))

	member := identity.NodeID{7}
	f.Fuzz(func(t *testing.T, kind byte, payload []byte) {
		p, out := listen(t)
		p.SetNumbered(member, true)
		p.Deliver(member, plane.Kind(kind), payload)

		slow, unknown := p.Dropped()
		got := out()
		if slow+unknown+uint64(len(got)) != 1 {
			t.Fatalf("%d delivered, %d dropped as slow and %d as unknown; want 1 in total", len(got), slow, unknown)
		}
		if len(got) == 0 {
			return
		}

		whole := got[0].payload
		if k := got[0].kind; k == plane.Relay || k == plane.Relayed {
			whole = string(got[0].other[:]) + whole
		}
		if got[0].kind != plane.Kind(kind&7) || got[0].from != member || whole != string(payload) {
			t.Errorf("delivered %v, want kind %d with payload %x", got[0], kind&7, payload)
		}
	})
}
