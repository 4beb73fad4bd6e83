package setup

import (
	"net/netip"
	"testing"

	"github.com/serialspan/serialspan/mesh/identity"
)

func TestIsElsewhere(t *testing.T) {
	own := []netip.Prefix{netip.MustParsePrefix("127.0.0.1/8"), netip.MustParsePrefix("192.168.1.7/24"), netip.MustParsePrefix("fe80::1/64")}
	for address, want := range map[string]bool{"192.168.1.5": false, "192.168.2.5": true, "10.0.0.1": true, "100.64.0.1": true, "8.8.8.8": false, "127.0.0.1": false} {
		if have := isInOtherPrivateNetwork(netip.MustParseAddr(address), own); have != want {
			t.Errorf("isInOtherPrivateNetwork(%s) = %v, want %v", address, have, want)
		}
	}
	if hasPublicAddress(own) || !hasPublicAddress(append(own, netip.MustParsePrefix("8.8.8.8/32"))) {
		t.Error("hasPublicAddress must be true only after 8.8.8.8 is added")
	}
}

func TestExtraLetter(t *testing.T) {
	i, err := identity.NewInvitation([]netip.AddrPort{netip.MustParseAddrPort("192.0.2.1:51821")})
	if err != nil {
		t.Fatal(err)
	}
	token := i.Text()
	for at := len("ssi1"); at <= len(token); at++ {
		for _, extra := range "abcdefghijklmnopqrstuvwxyz0123456789" {
			wrong := token[:at] + string(extra) + token[at:]
			if _, err := identity.ParseInvitation(wrong); err == nil && !hasExtraLetter(wrong) {
				t.Errorf("%c at %d is accepted", extra, at)
			}
		}
	}
	for _, pasted := range []string{token, token + ".", "join " + token + " thanks", token[:20] + "\n" + token[20:] + "\n"} {
		if hasExtraLetter(pasted) {
			t.Errorf("%q is refused", pasted)
		}
	}
}
