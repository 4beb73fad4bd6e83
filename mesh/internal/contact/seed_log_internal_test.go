package contact

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/paths"
	"github.com/serialspan/serialspan/mesh/roster"
)

// TestDNSFailureIsLoggedOnce fails each lookup of a seed from a different local port, while the seed's last known
// address does not respond. Each cause and the recovery must be logged exactly once.
func TestDNSFailureIsLoggedOnce(t *testing.T) {
	var log bytes.Buffer
	var lookupErr error
	address := netip.MustParseAddrPort("192.0.2.1:51821")
	c := New(Config{
		Secret: identity.SecretOf(identity.ClusterID{1}, 1, [32]byte{2}), Roster: roster.New(roster.Signed{}),
		Paths: &paths.Paths{WebSocketHosts: &paths.WebSocketHosts{}},
		Seeds: []string{"cloud"}, Logger: slog.New(slog.NewTextHandler(&log, nil)),
		Alive:   func() []identity.NodeID { return nil },
		Resolve: func(context.Context, string) ([]netip.Addr, error) { return []netip.Addr{address.Addr()}, lookupErr },
	})
	failThreeTimes := func(cause string) {
		for port := range 3 {
			lookupErr = &net.DNSError{Name: "cloud", Err: fmt.Sprintf("read udp [::1]:%d->[::1]:53: %s", 40000+port, cause)}
			targets := c.missingSeeds(t.Context(), nil)
			c.logFailures()
			c.noteNoResponse(targets)
		}
	}
	wantOneLine := func(text string) {
		t.Helper()
		if got := log.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, text) {
			t.Errorf("log: got %q, want one line with %q", got, text)
		}
		log.Reset()
	}
	c.missingSeeds(t.Context(), nil)

	for _, cause := range []string{"connection refused", "i/o timeout"} {
		failThreeTimes(cause)
		wantOneLine(cause)
	}

	c.noteResponse(identity.NodeID{1}, address)
	c.noteResponse(identity.NodeID{1}, address)
	wantOneLine("was reached")

	failThreeTimes("i/o timeout")
	wantOneLine("i/o timeout")
}
