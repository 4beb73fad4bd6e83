package cluster

import (
	"net/netip"
	"testing"
)

func TestObservedAddressIsNotPublic(t *testing.T) {
	at, subnet := netip.MustParseAddrPort, netip.MustParsePrefix
	advertised := []netip.AddrPort{at("192.0.2.1:40000"), at("100.64.0.1:51821")}
	own := []netip.Prefix{subnet("203.0.113.1/24"), subnet("10.0.0.1/8"), subnet("2001:db8::1/64")}
	for endpoint, want := range map[string]bool{
		"192.0.2.1:40000": true, "203.0.113.1:51821": true,
		"198.51.100.1:51821": false, "100.64.0.1:51821": false, "10.0.0.1:51821": false, "[2001:db8::1]:51821": false,
	} {
		if have := isOwnPublic(at(endpoint), advertised, own); have != want {
			t.Errorf("isOwnPublic(%s) = %v, want %v", endpoint, have, want)
		}
	}
}
