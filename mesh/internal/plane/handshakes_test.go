package plane_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/plane"
)

func TestEarlyRepeatsOfAHandshakeAreDropped(t *testing.T) {
	const ms = time.Millisecond
	initial := func(source byte) []byte {
		return append([]byte{0xc0, 0, 0, 0, 1, 1, 9, 1, source}, make([]byte, 1191)...)
	}
	const all = "first 200ms 200ms 600ms 600ms 1.4s 1.4s 3s 3s 6.2s 6.2s ack data other answer twin"
	for _, c := range []struct {
		line      string
		roundTrip time.Duration
		want      string
	}{
		{"thin", ms, all},
		{"clean", 100 * ms, all},
		{"lossy", 200 * ms, all},
		{"unknown", 200 * ms, all},
		{"thin", 50 * ms, "first 600ms 1.4s 3s 6.2s ack data other answer"},
		{"clean", 200 * ms, "first 1.4s 3s 6.2s ack data other answer"},
		{"thin", 9000 * ms, "first 6.2s ack data other answer"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var left []string
			to, began, sending := identity.NodeID{2}, time.Now(), ""
			p := plane.New(plane.Config{Self: identity.NodeID{1}, Send: func(identity.NodeID, plane.Kind, []byte, bool) error {
				left = append(left, sending)
				return nil
			}, IsSlow: func(identity.NodeID) bool { return c.line == "thin" }})
			send := func(name any, packet []byte) {
				sending = fmt.Sprint(name)
				if _, err := p.QUIC().WriteTo(packet, plane.Addr{ID: to}); err != nil {
					t.Fatal(err)
				}
			}

			p.SetNumbered(to, true)
			p.SetRoundTrip(to, c.roundTrip)
			for i := range 100 {
				if c.line == "clean" || c.line != "unknown" && i != 10 {
					p.Deliver(to, plane.Gossip|plane.Kind(1+i%31)<<3, nil)
				}
			}

			send("first", initial(1))
			for i := range 5 {
				time.Sleep(200 * ms << i)
				send(time.Since(began), initial(1))
				send(time.Since(began), initial(1))
			}
			send("ack", initial(1)[:50])
			send("data", make([]byte, 1200))
			send("other", initial(2))
			p.Deliver(to, plane.QUIC, initial(3))
			send("answer", initial(1))
			send("twin", initial(1))

			if got := strings.Join(left, " "); got != c.want {
				t.Errorf("%s link with a round trip of %v: sent %s\nwant: %s", c.line, c.roundTrip, got, c.want)
			}
		})
	}
}

// QUIC's retransmission timer fires after the peer's handshake packets have arrived, but before QUIC has read
// them. The retransmission must not cause the real response to be dropped as a duplicate.
func TestRepeatDoesNotDisplaceTheAnswer(t *testing.T) {
	const start, sourceAt = "\x00\x00\x00\x01\x01d\x01s", 8
	initial := func(tokenAndLength string, payload int) []byte {
		return append([]byte("\xc0"+start+tokenAndLength), slices.Repeat([]byte{0xff}, payload)...)
	}
	hello, padded := initial("\x00\x44\x00", 1024), append(initial("\x00\x44\x00", 1024), 0)
	finished := append([]byte("\xe0"+start+"\x41\x00"), make([]byte, 256)...)
	answers := [][]byte{finished, slices.Concat(initial("\x00\x42\x01", 513), finished), slices.Concat(initial("\x03abc\x20", 32), finished)}

	synctest.Test(t, func(t *testing.T) {
		var left []int
		to := identity.NodeID{2}
		p := plane.New(plane.Config{Self: identity.NodeID{1}, Send: func(_ identity.NodeID, _ plane.Kind, packet []byte, _ bool) error {
			left = append(left, len(packet))
			return nil
		}, IsSlow: func(identity.NodeID) bool { return true }})
		p.SetNumbered(to, true)
		p.SetRoundTrip(to, 3*time.Second)

		for i, answer := range slices.Repeat(answers, 2) { // more handshakes than the plane remembers
			send := func(packets [][]byte, want ...int) {
				t.Helper()
				left = nil
				for _, packet := range packets {
					packet[sourceAt] = byte(i)
					if _, err := p.QUIC().WriteTo(packet, plane.Addr{ID: to}); err != nil {
						t.Fatal(err)
					}
				}
				if !slices.Equal(left, want) {
					t.Errorf("handshake %d: sent datagrams of %v bytes, want %v", i, left, want)
				}
			}

			send([][]byte{hello}, len(hello))
			time.Sleep(3 * time.Second)
			p.Deliver(to, plane.QUIC, hello)
			send([][]byte{hello, padded, answer, answer}, len(hello), len(answer))

			time.Sleep(5 * time.Second) // the response was lost, and both sides retransmit at the same time
			p.Deliver(to, plane.QUIC, hello)
			send([][]byte{hello, hello, finished, finished}, len(hello), len(finished))
		}
	})
}
