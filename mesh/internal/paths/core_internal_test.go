package paths

import (
	"net/netip"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/peering"
)

func TestShouldSplit(t *testing.T) {
	heard, silent := identity.NodeID{1}, identity.NodeID{2}
	c := &core{
		peers: map[identity.NodeID]*peer{heard: {lastProbe: 1}, silent: {}},
		base: &base{start: time.Now(), cfg: Config{LocalNetworks: func() []netip.Prefix {
			return []netip.Prefix{netip.MustParsePrefix("192.168.1.7/24"), netip.MustParsePrefix("fe80::7/64")}
		}}},
	}
	at := func(addr string) peering.Route { return peering.Route{Remote: netip.MustParseAddrPort(addr)} }
	for _, addr := range []string{"192.168.1.8:1", "[fe80::8%eth0]:1", "192.168.2.8:1", "192.168.1.9:1"} {
		c.peers[heard].noteNear(at(addr), true)
	}
	c.peers[heard].noteNear(at("192.168.1.9:1"), false) // this address turns out to be the member's router

	for route, want := range map[peering.Route]bool{
		at("192.168.1.8:1"): false, at("[fe80::8%eth0]:1"): false, at("192.168.2.8:1"): true, at("192.168.1.9:1"): true, {Via: silent}: true,
	} {
		if c.shouldSplit(heard, route) != want || c.shouldSplit(silent, route) {
			t.Errorf("route %v: shouldSplit = %v after a probe and %v before, want %v and false", route, c.shouldSplit(heard, route), c.shouldSplit(silent, route), want)
		}
	}
}
