package setup

import (
	"net/netip"
	"testing"
)

func TestIsElsewhere(t *testing.T) {
	own := []netip.Prefix{netip.MustParsePrefix("127.0.0.1/8"), netip.MustParsePrefix("192.168.1.7/24"), netip.MustParsePrefix("fe80::1/64")}
	for address, want := range map[string]bool{"192.168.1.5": false, "192.168.2.5": true, "10.0.0.1": true, "100.64.0.1": true, "8.8.8.8": false, "127.0.0.1": false} {
		if have := isElsewhere(netip.MustParseAddr(address), own); have != want {
			t.Errorf("%s: %v", address, have)
		}
	}
	if hasPublicAddress(own) || !hasPublicAddress(append(own, netip.MustParsePrefix("8.8.8.8/32"))) {
		t.Error("public address")
	}
}
