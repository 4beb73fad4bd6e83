package esphome

import (
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// If two agents offer the same device, exactly one of them withdraws its offer.
func TestYields(t *testing.T) {
	a, b := identity.NodeID{1}, identity.NodeID{2}
	for _, test := range []struct {
		name string
		a, b time.Duration // age of each agent's offer
		want bool          // whether agent a yields
	}{
		{"the other was first", 0, time.Minute, true},
		{"this one was first", time.Minute, 0, false},
		{"both at once", time.Second, 2 * time.Second, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			if have := yields(test.a, test.b, a, b); have != test.want || yields(test.b, test.a, b, a) == have {
				t.Errorf("yields returned %v for agent a, want %v, and the opposite for agent b", have, test.want)
			}
		})
	}
}
