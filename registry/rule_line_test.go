package registry_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/registry"
)

// Members receive the line settings from a device's rule. If they would make the entry too large, the device is
// published without them.
func TestRuleLine(t *testing.T) {
	const rule = "460800n81/rtscts"
	d := registry.Device{Name: "lab", Labels: map[string]string{}}
	seen := map[string]bool{}
	for size := 0; ; size++ {
		d.Labels[fmt.Sprint(size/60)] = strings.Repeat("x", size%60)
		d.RuleLine = ""
		if _, err := node(t, 0).Publish([]registry.Device{d}); err != nil {
			break
		}
		d.RuleLine = rule
		member := node(t, 1)
		deliver(t, publish(t, node(t, 0), d), member)
		seen[member.Devices()[0].Device.RuleLine] = true
	}
	if !seen[rule] || !seen[""] {
		t.Errorf("members saw the rule lines %v, want both %q and an empty one", seen, rule)
	}
}
