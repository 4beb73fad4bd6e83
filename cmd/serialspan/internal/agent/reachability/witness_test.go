package reachability_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/reachability"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
)

// withWitness is a fake mesh in which a third member, cloud, confirms that it can reach garage.
type withWitness struct {
	oneMember
	garage    mesh.Member
	testifies time.Duration // cloud's response time
	questions atomic.Int32
}

func (m *withWitness) Members() []mesh.Member {
	g := m.garage
	g.ID, g.Name = garage, "garage"
	return []mesh.Member{g, {ID: identity.NodeID{2}, Name: "cloud", State: mesh.Alive, Path: "direct"}}
}

// watch polls every 3 s for the given duration, as an open web UI does, and returns the final problems.
func (m *withWitness) watch(ctx context.Context, lasts time.Duration) (last []problem.Problem) {
	s := reachability.NewSilence(reachability.SilenceConfig{
		Mesh:    m,
		Devices: func() []registry.Status { return []registry.Status{{Owner: garage}} },
		AskWitness: func(ctx context.Context, _, _ identity.NodeID) bool {
			m.questions.Add(1)
			select {
			case <-time.After(m.testifies):
				return true
			case <-ctx.Done():
				return false
			}
		},
	})

	for began := time.Now(); time.Since(began) < lasts; time.Sleep(3 * time.Second) {
		s.Ask(ctx)
		last = s.Problems(nil)
	}
	s.Wait()
	return last
}

func TestWitnessesSpareSlowAndMeteredLines(t *testing.T) {
	const slow = 500 * time.Millisecond
	for name, c := range map[string]struct {
		garage    mesh.Member
		roundTrip time.Duration
		questions int32
	}{
		"healthy":              {mesh.Member{State: mesh.Alive, Path: "direct", Heard: time.Second}, time.Millisecond, 0},
		"slow":                 {mesh.Member{State: mesh.Alive, Path: "direct", Heard: time.Second, RoundTrip: slow}, slow, 0},
		"radio wakes":          {mesh.Member{State: mesh.Alive, Path: "direct", Heard: time.Second, Metered: true}, slow, 0},
		"metered without path": {mesh.Member{State: mesh.Dead, Heard: -1, Metered: true}, time.Hour, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := &withWitness{oneMember: oneMember{roundTrip: c.roundTrip}, garage: c.garage}
				if m.watch(t.Context(), 10*time.Minute); m.questions.Load() != c.questions {
					t.Errorf("%d witness requests in ten minutes, want %d", m.questions.Load(), c.questions)
				}
			})
		})
	}
}

func TestWitnessOnSlowLinesCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &withWitness{oneMember: oneMember{roundTrip: time.Hour}, garage: mesh.Member{State: mesh.Dead, Heard: -1}, testifies: 600 * time.Millisecond}
		if all := m.watch(t.Context(), time.Minute); len(all) != 1 || all[0].Code != problem.PathMissing {
			t.Errorf("the problems are %q, want only PathMissing", problem.Texts(all))
		}
	})
}

// A witness's response is used even if it arrives long after the poll that requested it, and stays valid until the
// next response.
func TestSlowWitnessCounts(t *testing.T) {
	for _, lasts := range []time.Duration{15 * time.Second, 18 * time.Second, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			m := &withWitness{oneMember: oneMember{roundTrip: time.Hour}, garage: mesh.Member{State: mesh.Dead, Heard: -1}, testifies: 6 * time.Second}
			if all := m.watch(t.Context(), lasts); len(all) != 1 || all[0].Code != problem.PathMissing {
				t.Errorf("after %v, the problems are %q; want only PathMissing", lasts, problem.Texts(all))
			}
		})
	}
}
