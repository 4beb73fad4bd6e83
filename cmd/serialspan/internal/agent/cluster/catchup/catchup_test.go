package catchup_test

import (
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/cluster/catchup"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestLengthOfTheStart(t *testing.T) {
	shed, attic := identity.NodeID{1}, identity.NodeID{2}
	alive := mesh.Member{ID: shed, State: mesh.Alive}
	for name, row := range map[string]struct {
		facts catchup.Facts
		want  time.Duration
	}{
		"alone":                   {catchup.Facts{HasPorts: true}, 0},
		"ports are never listed":  {catchup.Facts{}, catchup.Limit},
		"alone on a network":      {catchup.Facts{HasPorts: true, Searches: true}, 2 * time.Second},
		"seed has failed":         {catchup.Facts{HasPorts: true, Seeds: []mesh.JoinStatus{{Err: mesh.ErrNoAnswer}}}, 0},
		"seed is being tried":     {catchup.Facts{HasPorts: true, Seeds: []mesh.JoinStatus{{}}}, catchup.Limit},
		"has opened a device":     {catchup.Facts{HasPorts: true, Owners: []identity.NodeID{shed}}, catchup.Limit},
		"has not compared":        {catchup.Facts{HasPorts: true, Members: []mesh.Member{alive}}, catchup.Limit},
		"has heard all":           {catchup.Facts{HasPorts: true, HasCompared: true, Searches: true, Members: []mesh.Member{alive}}, 0},
		"a member is dead":        {catchup.Facts{HasPorts: true, HasCompared: true, Members: []mesh.Member{alive, {ID: attic, State: mesh.Dead}}}, 0},
		"a device is late":        {catchup.Facts{HasPorts: true, HasCompared: true, LacksDevice: true, Members: []mesh.Member{alive}}, 2 * time.Second},
		"a member is late":        {catchup.Facts{HasPorts: true, HasCompared: true, Members: []mesh.Member{alive, {ID: attic}}}, 2 * time.Second},
		"a member's list is late": {catchup.Facts{HasPorts: true, HasCompared: true, Members: []mesh.Member{alive, {ID: attic, State: mesh.Alive}}}, catchup.Limit},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				row.facts.IsHeard = func(id identity.NodeID) bool { return id == shed }
				began, start := time.Now(), catchup.New(func() catchup.Facts { return row.facts })
				if start.Await(t.Context(), nil); time.Since(began) != row.want {
					t.Errorf("it took %v, want %v", time.Since(began), row.want)
				}
				if row.facts = (catchup.Facts{}); !start.IsOver() {
					t.Error("it has begun again")
				}
			})
		})
	}
}
