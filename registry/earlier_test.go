package registry_test

import (
	"testing"

	"github.com/serialspan/serialspan/registry"
)

// A host that has lost its boot counter signs in the same epoch as before, with lower sequence numbers.
func TestSupersede(t *testing.T) {
	for title, hasPublished := range map[string]bool{"before the first Publish": false, "after it": true} {
		t.Run(title, func(t *testing.T) {
			before, member, earlier, blank := node(t, 0), node(t, 1), node(t, 0), node(t, 0)
			for _, kind := range []string{"zwave", "zigbee", "thread", "serial"} {
				messages := publish(t, before, registry.Device{Name: "door", Kind: kind}, registry.Device{Name: "lock", Kind: kind})
				deliver(t, messages, member)
				deliver(t, messages, earlier)
			}

			lock := registry.Device{Name: "lock", Kind: "meter"}
			if hasPublished {
				publish(t, blank, lock)
			}
			messages, err := blank.Supersede(earlier)
			if err != nil {
				t.Fatal(err)
			}
			deliver(t, append(messages, publish(t, blank, lock)...), member)

			if got := member.Devices(); len(got) != 1 || got[0].Device.Kind != "meter" {
				t.Errorf("the member lists %+v, want only the new lock", got)
			}
		})
	}
}
