package paths

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/join"
	"github.com/serialspan/serialspan/mesh/internal/memnet"
	"github.com/serialspan/serialspan/mesh/roster"
)

// An overloaded host completes the join handshakes in progress first, and skips new ones that are stale.
func TestJoinBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var handled []byte
		private, err := identity.NewWireGuardPrivate()
		if err != nil {
			t.Fatal(err)
		}
		p := New(Config{
			Private: private, Roster: roster.New(roster.Signed{}), Logger: slog.New(slog.DiscardHandler),
			Socket:    memnet.New(memnet.Config{}).UDP(netip.MustParseAddrPort("10.0.0.1:51821")),
			Addresses: func() ([]netip.Addr, error) { return nil, nil },
			OnJoin: func(message []byte, _ netip.AddrPort, _ netip.Addr) {
				handled = append(handled, message[0])
				time.Sleep(300 * time.Millisecond)
			},
		})

		for _, kind := range append(slices.Repeat([]byte{join.TypeFirst}, maxQueued), join.TypeSecond, join.TypeThird) {
			p.receive([]byte{kind}, netip.MustParseAddrPort("10.0.0.2:51821"), netip.Addr{}, 0)
		}
		ctx, cancel := context.WithTimeout(t.Context(), join.Lifetime)
		defer cancel()
		p.loop(ctx)

		if want := []byte{join.TypeSecond, join.TypeThird, join.TypeFirst, join.TypeFirst}; !slices.Equal(handled, want) {
			t.Errorf("handled messages of the types %v, want %v", handled, want)
		}
	})
}
