package esphome

import (
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// TestYields: if two agents offer the same device, exactly one of them goes on.
func TestYields(t *testing.T) {
	a, b := identity.NodeID{1}, identity.NodeID{2}
	for _, test := range []struct {
		name string
		a, b time.Duration // for how long each has offered it
		want bool          // a stays silent
	}{
		{"the other was first", 0, time.Minute, true},
		{"this one was first", time.Minute, 0, false},
		{"both at once", time.Second, 2 * time.Second, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			if have := yields(test.a, test.b, a, b); have != test.want || yields(test.b, test.a, b, a) == have {
				t.Errorf("yields: %v", have)
			}
		})
	}
}
