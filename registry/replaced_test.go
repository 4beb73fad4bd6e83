package registry_test

import (
	"slices"
	"testing"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// The devices of a reinstalled host's previous identity are hidden only while it is offline, and only if they are
// declared or its successor has their names or sticks.
func TestReplacedMember(t *testing.T) {
	const previous, current, other = 1, 2, 3
	radio := registry.Hardware{VID: "0658", PID: "0200", Serial: "A1B2C3D4"}
	for name, test := range map[string]struct {
		replaced, offline int
		want              []string
	}{
		"replaced and offline":          {previous, previous, []string{"by-hand@server", "pump@cloud", "renamed@cloud", "stick@cloud"}},
		"the old card is back":          {previous, other, nil},
		"offline, but not replaced":     {other, previous, nil},
		"only its successor is offline": {previous, current, nil},
	} {
		viewer, old, successor := node(t, 0), node(t, previous), node(t, current)
		publish(t, old, registry.Device{Name: "pump", IsDeclared: true}, registry.Device{Name: "deleted", IsDeclared: true},
			registry.Device{Name: "stick"}, registry.Device{Name: "by-hand"}, registry.Device{Name: "zwave", Hardware: radio})
		publish(t, successor, registry.Device{Name: "pump", IsDeclared: true}, registry.Device{Name: "stick"},
			registry.Device{Name: "renamed", Hardware: radio, IsDeclared: true})
		exchange(t, viewer, old)
		exchange(t, viewer, successor)
		root := viewer.Root()

		viewer.SetMembers(members(test.offline))
		registry.ReplacementsOf(viewer).Set(map[identity.NodeID]identity.NodeID{ident(test.replaced).ID(): ident(current).ID()})

		var got []string
		for _, s := range viewer.Devices() {
			got = append(got, s.Device.Name+"@"+s.OwnerName)
			if test.want != nil && s.Conflict {
				t.Errorf("%s: %s has a conflict, want none", name, s.Device.Name)
			}
		}
		if (test.want == nil && len(got) != 8) || (test.want != nil && !slices.Equal(got, test.want)) {
			t.Errorf("%s: got the devices %v, want %v, or all 8 if that is empty", name, got, test.want)
		}
		if viewer.Root() != root {
			t.Errorf("%s: the root has changed, so other members would keep sending the hidden messages", name)
		}
	}
}
