package cluster_test

import (
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/cluster"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestLengthOfTheStart(t *testing.T) {
	shed, attic := identity.NodeID{1}, identity.NodeID{2}
	alive := mesh.Member{ID: shed, State: mesh.Alive}
	leaf := mesh.Member{ID: shed, State: mesh.Alive, Leaf: true}

	for name, row := range map[string]struct {
		facts cluster.StartFacts
		want  time.Duration
	}{
		"alone":                   {cluster.StartFacts{HasPorts: true}, 0},
		"ports are never listed":  {cluster.StartFacts{}, cluster.StartLimit},
		"alone on a network":      {cluster.StartFacts{HasPorts: true, Searches: true}, 2 * time.Second},
		"seed has failed":         {cluster.StartFacts{HasPorts: true, Seeds: []mesh.JoinStatus{{Err: mesh.ErrNoAnswer}}}, 0},
		"seed is being tried":     {cluster.StartFacts{HasPorts: true, Seeds: []mesh.JoinStatus{{}}}, cluster.StartLimit},
		"has opened a device":     {cluster.StartFacts{HasPorts: true, Owners: []identity.NodeID{shed}}, cluster.StartLimit},
		"has not compared":        {cluster.StartFacts{HasPorts: true, Members: []mesh.Member{alive}}, cluster.StartLimit},
		"has heard all":           {cluster.StartFacts{HasPorts: true, HasCompared: true, Searches: true, Members: []mesh.Member{alive}}, 0},
		"a member is dead":        {cluster.StartFacts{HasPorts: true, HasCompared: true, Members: []mesh.Member{alive, {ID: attic, State: mesh.Dead}}}, 0},
		"a device is late":        {cluster.StartFacts{HasPorts: true, HasCompared: true, LacksDevice: true, Members: []mesh.Member{alive}}, 2 * time.Second},
		"a member is late":        {cluster.StartFacts{HasPorts: true, HasCompared: true, Members: []mesh.Member{alive, {ID: attic}}}, 2 * time.Second},
		"a hub has stored a leaf": {cluster.StartFacts{HasPorts: true, Members: []mesh.Member{{Self: true, Hub: true, State: mesh.Alive}, leaf}}, 0},
		"has heard only a leaf":   {cluster.StartFacts{HasPorts: true, Members: []mesh.Member{{Self: true, State: mesh.Alive}, leaf}}, cluster.StartLimit},
		"a member's list is late": {cluster.StartFacts{HasPorts: true, HasCompared: true, Members: []mesh.Member{alive, {ID: attic, State: mesh.Alive}}}, cluster.StartLimit},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				row.facts.IsHeard = func(id identity.NodeID) bool { return id == shed }
				began, start := time.Now(), cluster.NewStart(func() cluster.StartFacts { return row.facts })
				if start.Await(t.Context(), nil); time.Since(began) != row.want {
					t.Errorf("Await took %v, want %v", time.Since(began), row.want)
				}
				if row.facts = (cluster.StartFacts{}); !start.IsOver() {
					t.Error("IsOver became false again after the facts changed")
				}
			})
		})
	}
}
