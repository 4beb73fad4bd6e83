package contact

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/join"
	"github.com/serialspan/serialspan/mesh/internal/paths"
	"github.com/serialspan/serialspan/mesh/roster"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// TestSeeds checks which seed addresses are contacted, and their status, as DNS lookups fail and members respond.
func TestSeeds(t *testing.T) {
	names := map[string]string{"cloud": "192.0.2.1", "shed": "192.0.2.2"}
	member := identity.NodeID{1}
	var alive []identity.NodeID
	var log bytes.Buffer
	c := New(Config{
		Secret: identity.SecretOf(identity.ClusterID{1}, 1, [32]byte{2}), Roster: roster.New(roster.Signed{}), Paths: &paths.Paths{WebSocketHosts: &paths.WebSocketHosts{}},
		Seeds: []string{"cloud", "shed:7", "[2001:db8::1]:8"}, Logger: slog.New(slog.NewTextHandler(&log, nil)),
		Alive: func() []identity.NodeID { return alive },
		Resolve: func(_ context.Context, host string) ([]netip.Addr, error) {
			if names[host] == "" {
				return nil, errors.New("no such host")
			}
			return []netip.Addr{netip.MustParseAddr(names[host])}, nil
		},
	})

	targets := func(want ...string) {
		t.Helper()
		var got []string
		for _, a := range c.missingSeeds(t.Context(), alive) {
			got = append(got, a.String())
		}
		if !slices.Equal(got, want) {
			t.Errorf("targets %v, want %v", got, want)
		}
	}

	cloud, shed := "192.0.2.1:51821", "192.0.2.2:7"
	targets(cloud, shed, "[2001:db8::1]:8")

	delete(names, "shed")
	c.SetSeeds([]string{"cloud", "shed:7"})
	targets(cloud, shed) // the name "shed" no longer resolves, so its previous address is used
	if s := c.Seeds()[1]; s.Err == nil || s.Err.Error() != `resolve join address "shed:7": no such host` {
		t.Errorf("the error for shed is %v, want a failed lookup", s.Err)
	}

	c.noteNoResponse([]netip.AddrPort{netip.MustParseAddrPort(cloud)})
	for range 3 {
		c.logFailures()
		c.noteNoResponse([]netip.AddrPort{netip.MustParseAddrPort(cloud)})
	}
	if n := strings.Count(log.String(), "no response from cloud"); n != 1 {
		t.Errorf("a repeated failure was logged %d times, want once", n)
	}

	c.noteResponse(member, netip.MustParseAddrPort(cloud))
	alive = []identity.NodeID{member}
	targets(shed)
	if s := c.Seeds()[0]; s.Node != member || s.Err != nil {
		t.Errorf("the status of cloud is %+v, want node %v and no error", s, member)
	}

	c.handleRefusal(&join.RefusedError{Addr: netip.MustParseAddrPort(shed), Err: join.ErrSelf})
	targets()
}

func TestGuestAddrs(t *testing.T) {
	for in, want := range map[string]string{
		"[fd00::1]:1 192.168.1.2:1 [2001:db8::1]:1 203.0.113.1:1": "203.0.113.1:1 192.168.1.2:1 [2001:db8::1]:1",
		"[fd00::1]:1 [fd00::2]:1":                                 "[fd00::1]:1",
		"100.64.0.1:1 203.0.113.1:1":                              "203.0.113.1:1 100.64.0.1:1",
	} {
		var addrs []netip.AddrPort
		for a := range strings.FieldsSeq(in) {
			addrs = append(addrs, netip.MustParseAddrPort(a))
		}
		var got []string
		for _, a := range guestAddrs(addrs) {
			got = append(got, a.String())
		}
		if strings.Join(got, " ") != want {
			t.Errorf("guestAddrs(%s) = %v, want %s", in, got, want)
		}
	}
}

func TestSplitAddress(t *testing.T) {
	for address, want := range map[string]string{
		"cloud": "cloud 51821", "cloud:7": "cloud 7", "192.0.2.1": "192.0.2.1 51821", "[2001:db8::1]:7": "2001:db8::1 7", "2001:db8::1": "2001:db8::1 51821",
		"": "is empty", "cloud:0": "port from 1 to 65535", "cloud:x": "port from 1 to 65535", ":7": "port from 1 to 65535", "a:b:c": "want HOST[:PORT]",
	} {
		host, port, err := SplitAddress(address)
		if got := fmt.Sprint(host, " ", port); got != want && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("SplitAddress(%q) = %s, %v; want %s", address, got, err, want)
		}
	}
}
