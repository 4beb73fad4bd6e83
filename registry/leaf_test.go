package registry_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/registry"
)

// Under an older hub, a leaf holds all messages, so that the digests agree. It must still list and find only its own devices.
func TestLeafHidesOtherOwners(t *testing.T) {
	leaf, other := node(t, 0, func(c *registry.Config) { c.IsLeaf = true }), node(t, 1)
	stick := registry.Hardware{VID: "0403", PID: "6001", Serial: "A"}
	publish(t, leaf, registry.Device{Name: "own"})
	publish(t, other, registry.Device{Name: "remote", Kind: "meter", Hardware: stick})
	exchange(t, leaf, other)

	if leaf.Root() != other.Root() {
		t.Error("the roots differ after an exchange")
	}
	if got := leaf.Devices(); len(got) != 1 || got[0].Device.Name != "own" {
		t.Errorf("the leaf lists %+v, want only its own device", got)
	}
	for _, opened := range []*registry.Opened{nil, {Owner: ident(1).ID(), Name: "remote", Hardware: stick}} {
		for _, query := range []string{"remote", "remote@server", "remote@" + ident(1).ID().String(), "kind=meter"} {
			if _, err := leaf.Find(query, opened); !errors.Is(err, registry.ErrNotFound) || !strings.Contains(err.Error(), "mesh.leaf") {
				t.Errorf("Find(%q, %v) = %v, want ErrNotFound with the key mesh.leaf", query, opened, err)
			}
		}
	}
}

// An exchange of parts transfers the messages of one owner, and no others.
func TestPart(t *testing.T) {
	leaf, hub := node(t, 0), node(t, 1)
	publish(t, leaf, registry.Device{Name: "meter"})
	publish(t, hub, registry.Device{Name: "modem"})
	atLeaf, atHub := registry.NewPart(leaf, ident(0).ID()), registry.NewPart(hub, ident(0).ID())
	answer := func(from, to registry.Part) [][]byte {
		t.Helper()
		messages, err := from.Answer(to.Digest())
		if err != nil {
			t.Fatal(err)
		}
		return messages
	}

	if atLeaf.Root() == atHub.Root() {
		t.Error("the roots are equal before the exchange")
	}
	for _, wire := range answer(atLeaf, atHub) {
		if _, err := hub.Merge(wire); err != nil {
			t.Fatal(err)
		}
	}
	if atLeaf.Root() != atHub.Root() || len(hub.Named("meter")) != 1 {
		t.Errorf("after the exchange, the hub has %+v and a different root", hub.Devices())
	}
	if got := answer(atHub, atLeaf); len(got) > 0 {
		t.Errorf("the hub sends %d messages to the leaf, want none", len(got))
	}
	if _, err := atHub.Answer([]byte{0xff}); !errors.Is(err, registry.ErrMessage) {
		t.Errorf("a malformed digest: got %v, want ErrMessage", err)
	}
}
