package registry_test

import (
	"slices"
	"testing"

	"github.com/serialspan/serialspan/registry"
)

func TestLastUsable(t *testing.T) {
	owner, member := node(t, 0), node(t, 1)
	for i, step := range []struct {
		state registry.State
		want  []registry.State
	}{
		{registry.StateAway, nil},
		{registry.StateAvailable, nil},
		{registry.StateInUse, nil},
		{registry.StateFault, []registry.State{registry.StateInUse}},
		{registry.StateAway, []registry.State{registry.StateInUse}},
		{registry.StateAvailable, nil},
	} {
		deliver(t, publish(t, owner, registry.Device{Name: "lock", Kind: "serial", State: step.state}), member)

		for name, r := range map[string]*registry.Registry{"owner": owner, "member": member} {
			var have []registry.State
			for _, s := range r.LastUsable() {
				have = append(have, s.Device.State)
			}
			if !slices.Equal(have, step.want) {
				t.Errorf("step %d: the %s has the last usable states %v, want %v", i, name, have, step.want)
			}
		}
	}
}
