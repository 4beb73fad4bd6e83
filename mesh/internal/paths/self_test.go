package paths_test

import (
	"testing"

	"github.com/serialspan/serialspan/mesh/internal/paths"
)

func TestOnlyDockerBridgesAreVirtual(t *testing.T) {
	for name, want := range map[string]bool{"br-3f9a0c17be42": true, "docker0": true, "br-lan": false, "br-lan.10": false, "br-cafe": false, "br-guestnetwork": false} {
		if have := paths.IsVirtual(name); have != want {
			t.Errorf("IsVirtual(%q) = %v, want %v", name, have, want)
		}
	}
}
