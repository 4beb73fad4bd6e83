package cluster_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/cluster"
	"github.com/serialspan/serialspan/mesh"
)

// In a cluster of 100 members, 100 programs wait for an agent that takes a second to start. They must share the
// readiness checks, and still return promptly.
func TestWaitingProgramsShareChecks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		members := make([]mesh.Member, 100)
		for i := range members {
			members[i].State = mesh.Dead
		}
		began, checks := time.Now(), 0
		start := cluster.NewStart(func() cluster.StartFacts {
			checks++
			return cluster.StartFacts{HasPorts: time.Since(began) >= time.Second, Members: members}
		})

		var programs sync.WaitGroup
		for range 100 {
			programs.Go(func() { start.Await(t.Context(), nil) })
			time.Sleep(time.Millisecond)
		}
		programs.Wait()

		if checks > 60 {
			t.Errorf("the facts were collected %d times, want at most 60", checks)
		}
		if took := time.Since(began); took < time.Second || took > 1050*time.Millisecond {
			t.Errorf("the programs waited for %v, want 1 to 1.05 s", took)
		}
	})
}
