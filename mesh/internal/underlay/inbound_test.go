package underlay_test

import (
	"maps"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/internal/underlay"
	"github.com/serialspan/serialspan/tests/wait"
)

// Each datagram of a burst keeps its length and its addresses.
func TestDedicatedSocketReadsBursts(t *testing.T) {
	type datagram struct {
		text  string
		from  netip.AddrPort
		local netip.Addr
	}

	server := open(t, ":0")
	server.Dedicate()
	clients := []*underlay.Socket{open(t, "127.0.0.1:0"), open(t, "127.0.0.1:0")}
	targets := []netip.Addr{netip.MustParseAddr("127.0.0.1"), netip.MustParseAddr("127.7.7.7")}
	text := func(i int) string { return strings.Repeat(string(rune('a'+i)), 3*i) } // datagram 0 is empty
	buf := make([]byte, 8)

	for _, burst := range []int{1, 2, 1, 3, 6, 1} {
		for i := range burst {
			to := netip.AddrPortFrom(targets[i%2], server.LocalAddr().Port())
			if err := clients[i%2].WriteTo([]byte(text(i)), to, netip.Addr{}); err != nil {
				t.Fatal(err)
			}
		}

		if err := server.SetReadDeadline(time.Now().Add(wait.Limit)); err != nil {
			t.Fatal(err)
		}
		want, got := make(map[datagram]bool), make(map[datagram]bool)
		for i := range burst {
			want[datagram{text(i)[:min(3*i, len(buf))], clients[i%2].LocalAddr(), targets[i%2]}] = true
			n, from, local, _, err := server.ReadFrom(buf)
			if err != nil {
				t.Fatalf("datagram %d of %d: %v", i+1, burst, err)
			}
			got[datagram{string(buf[:n]), from, local}] = true
		}
		if !maps.Equal(got, want) {
			t.Fatalf("received the datagrams %v, want %v", got, want)
		}
	}
}
