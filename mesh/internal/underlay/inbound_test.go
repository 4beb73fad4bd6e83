package underlay_test

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/mesh/internal/underlay"
)

// Each datagram of a burst keeps its place, its length and its addresses.
func TestDedicatedSocketReadsBursts(t *testing.T) {
	server := open(t, ":0")
	server.Dedicate()
	clients := []*underlay.Socket{open(t, "127.0.0.1:0"), open(t, "127.0.0.1:0")}
	targets := []netip.Addr{netip.MustParseAddr("127.0.0.1"), netip.MustParseAddr("127.7.7.7")}
	text := func(i int) string { return strings.Repeat(string(rune('a'+i)), 3*i) } // the first is empty
	buf := make([]byte, 8)
	for _, burst := range []int{1, 2, 1, 3, 6, 1} {
		for i := range burst {
			to := netip.AddrPortFrom(targets[i%2], server.LocalAddr().Port())
			if err := clients[i%2].WriteTo([]byte(text(i)), to, netip.Addr{}); err != nil {
				t.Fatal(err)
			}
		}
		for i := range burst {
			want := text(i)[:min(3*i, len(buf))]
			n, from, local, _, err := server.ReadFrom(buf)
			if err != nil || string(buf[:n]) != want || from != clients[i%2].LocalAddr() || local != targets[i%2] {
				t.Fatalf("datagram %d of %d: %q from %v at %v, %v", i+1, burst, buf[:n], from, local, err)
			}
		}
	}
}
