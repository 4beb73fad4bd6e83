package registry_test

import (
	"slices"
	"testing"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// A host has removed an owner, but another member still forwards that owner's messages. The removed owner's devices
// must not return to the registry.
func TestRemovedOwnerStaysOut(t *testing.T) {
	removed, member := node(t, 0), node(t, 1)
	r := node(t, 2, func(c *registry.Config) {
		c.Refuse = func(owner identity.NodeID) bool { return owner == ident(0).ID() }
	})
	deliver(t, publish(t, removed, registry.Device{Name: "lock"}), member)
	publish(t, member, registry.Device{Name: "meter"})

	exchange(t, r, member)

	var got []string
	for _, s := range r.Devices() {
		got = append(got, s.Device.Name)
	}
	if want := []string{"meter"}; !slices.Equal(got, want) {
		t.Errorf("the registry has the devices %q, want %q", got, want)
	}
}
