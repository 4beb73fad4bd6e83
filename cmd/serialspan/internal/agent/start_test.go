package agent_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/mesh/meshtest"
)

// A client that connects while the agent still lists its ports gets a device of that agent.
func TestOpenBeforePortsAreListed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		edge := newHouse(t, meshtest.Link{}).start(&node{name: "edge", discover: func() ([]profile.Candidate, error) {
			time.Sleep(300 * time.Millisecond)
			return nil, nil
		}})
		if target, err := edge.Uses().Resolve(t.Context(), "edge-stick"); err != nil || target.Device != "edge-stick" {
			t.Errorf("found %+v, %v", target, err)
		}
	})
}
