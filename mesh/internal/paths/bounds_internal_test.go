package paths

import (
	"net/netip"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// The budget limits the traffic to each address and the total traffic, and refills over time.
func TestBudget(t *testing.T) {
	const size = 1200
	var b budget
	first := netip.MustParseAddr("192.0.2.1")
	sent := func(now time.Duration, to netip.Addr) (n int) {
		for b.allow(now, to, size) {
			n++
		}
		return n
	}

	if n := sent(0, first); n != perAddrBurst/size {
		t.Errorf("%d datagrams to one address, want %d", n, perAddrBurst/size)
	}
	if n := sent(time.Minute, first); n != 1 && n != 2 {
		t.Errorf("%d more datagrams were allowed after a minute, want 1 or 2", n)
	}

	all, to := 0, first
	for range 100 {
		to = to.Next()
		all += sent(time.Minute, to)
	}
	if all > totalBurst/size || all < totalBurst/size-10 {
		t.Errorf("%d datagrams to a hundred others, want about %d", all, totalBurst/size)
	}

	for range 2 * maxBudgetAddrs {
		to = to.Next()
		b.allow(time.Minute, to, size)
	}
	if len(b.byAddr) > maxBudgetAddrs {
		t.Errorf("%d addresses are tracked, want at most %d", len(b.byAddr), maxBudgetAddrs)
	}

	if n := sent(time.Hour, first); n != perAddrBurst/size {
		t.Errorf("%d datagrams were allowed an hour later, want %d", n, perAddrBurst/size)
	}
}

// A relay limits each pair of members to its burst, and tracks only a bounded number of pairs.
func TestRelayQuota(t *testing.T) {
	var r forwarder
	pair := relayPair{identity.NodeID{1}, identity.NodeID{2}}
	for sent := 0; sent < relayBurst; sent += 1 << 10 {
		if !r.allow(0, pair, 1<<10) {
			t.Fatalf("refused after %d bytes, want a burst of %d", sent, relayBurst)
		}
	}
	if r.allow(0, pair, 1<<10) {
		t.Error("a pair may send more than its burst")
	}
	for i := range 2 * maxRelayPairs {
		r.allow(time.Second, relayPair{identity.NodeID{3, byte(i), byte(i >> 8)}, identity.NodeID{4}}, 1)
	}
	if len(r.pairs) > maxRelayPairs {
		t.Errorf("%d pairs are tracked, want at most %d", len(r.pairs), maxRelayPairs)
	}
}

// TestAcrossRouter checks whether a NAT is detected from the address at which a member sees this host.
func TestAcrossRouter(t *testing.T) {
	s := &Self{base: &base{cfg: Config{Advertise: []netip.AddrPort{netip.MustParseAddrPort("203.0.113.1:51821")}}}}
	s.addrs = []netip.Addr{netip.MustParseAddr("192.168.1.5")}
	for at, across := range map[string]bool{
		"192.168.1.5:51821":  false,
		"192.168.1.5:40000":  false, // the socket was reopened on a different port
		"[fe80::1]:51821":    false, // link-local
		"127.0.0.1:51821":    false,
		"203.0.113.1:51821":  false, // a forwarded port
		"203.0.113.1:40000":  true,
		"[2001:db8::1]:7":    true,
		"198.51.100.1:51821": true,
	} {
		if s.isAcrossNAT(netip.MustParseAddrPort(at)) != across {
			t.Errorf("isAcrossNAT(%s) = %v, want %v", at, !across, across)
		}
	}
}
