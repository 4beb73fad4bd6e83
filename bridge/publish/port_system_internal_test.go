package publish

import (
	"testing"

	"github.com/serialspan/serialspan/bridge/internal/kernel/port"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/registry"
)

// isDisplaced is true only if a different port has a stick's path. The test lists this machine's real ports, but
// opens none.
func TestDisplacedHere(t *testing.T) {
	system := newDiscovery(port.ThisHost(), Config{})
	here, err := system.list()
	if err != nil {
		t.Fatal(err)
	}
	var ports Ports
	stick := profile.Candidate{Path: "/dev/ttyNone", Hardware: registry.Hardware{VID: "1209", PID: "0001", Serial: "ELSEWHERE"}}
	if ports.isDisplaced(system, stick) {
		t.Error("isDisplaced = true for a path without a port, want false")
	}
	for _, present := range here {
		if stick.Path = present.Path; !ports.isDisplaced(system, stick) || ports.isDisplaced(system, present) {
			t.Errorf("%+v must displace a stick from its path, and not itself", present)
		}
	}
}
