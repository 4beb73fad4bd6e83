package probe

import (
	"testing"

	"github.com/serialspan/serialspan/mesh/identity"
)

// A probe with all flag bits set is still valid.
func TestAllFlags(t *testing.T) {
	var keys [2]identity.WireGuardPrivate
	for i := range keys {
		var err error
		if keys[i], err = identity.WireGuardPrivateFrom([32]byte{8, byte(i)}); err != nil {
			t.Fatal(err)
		}
	}
	from, err := NewPair(keys[0], keys[1].Public())
	if err != nil {
		t.Fatal(err)
	}
	to, err := NewPair(keys[1], keys[0].Public())
	if err != nil {
		t.Fatal(err)
	}

	datagram := from.Seal(Probe{Kind: Request, Token: 3})
	header := datagram[:headerLen:headerLen]
	body, err := to.open.Open(nil, nonce(header[9:]), datagram[headerLen:], header)
	if err != nil {
		t.Fatal(err)
	}

	body[1] = 0xff
	want := Probe{Kind: Request, Token: 3, Initiate: true, SameSize: true, Numbers: true, Halves: true, Rests: true, Unheard: true, Near: true, Transit: true}
	if got, err := to.Open(from.seal.Seal(header, nonce(header[9:]), body, header)); err != nil || got != want {
		t.Errorf("opened %+v, %v; want %+v", got, err, want)
	}
}
