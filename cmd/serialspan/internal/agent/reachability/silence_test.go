package reachability_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/reachability"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var garage = identity.NodeID{1}

// oneMember is a fake mesh whose only other member, garage, responds after roundTrip.
type oneMember struct {
	roundTrip time.Duration
	asked     int
	isNew     bool // garage has never been heard from
}

func (m *oneMember) Members() []mesh.Member {
	if m.isNew {
		return []mesh.Member{{ID: garage, Name: "garage", State: mesh.Alive, Heard: -1}}
	}
	return []mesh.Member{{ID: garage, Name: "garage", State: mesh.Alive, Heard: 3 * time.Second}}
}

func (m *oneMember) Ask(ctx context.Context, ids []identity.NodeID) []identity.NodeID {
	m.asked++
	select {
	case <-time.After(m.roundTrip):
		return nil
	case <-ctx.Done():
		return ids
	}
}

func newTracker(m *oneMember) *reachability.Silence {
	return reachability.NewSilence(reachability.SilenceConfig{
		Mesh: m,
		Devices: func() []registry.Status {
			return []registry.Status{{Owner: garage, Device: registry.Device{Name: "lock"}}}
		},
	})
}

func TestAnswersAreReusedAndForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &oneMember{roundTrip: time.Hour}
		s := newTracker(m)
		besides := 0
		for range 2 {
			s.Ask(t.Context(), func(context.Context) { besides++ })
		}
		if m.asked != 1 || besides != 1 {
			t.Errorf("two consecutive calls probed %d times and ran the extra check %d times, want 1 and 1", m.asked, besides)
		}

		want := []string{"host garage: no response for 4s, so lock cannot be used; check that it is on and connected to the network"}
		if have := problem.Texts(s.Problems(nil)); !slices.Equal(have, want) {
			t.Errorf("the problems are %q, want %q", have, want)
		}

		time.Sleep(6 * time.Second)
		if have := s.Of(garage); have != 0 {
			t.Errorf("garage is reported silent for %v, want 0 once the probe result has expired", have)
		}
	})
}

// A probe that is cancelled early, for example by an interrupted command, must not mark the member as
// unresponsive.
func TestCancelledProbeIsIgnored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &oneMember{roundTrip: 100 * time.Millisecond}
		s := newTracker(m)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		s.Ask(ctx)
		if all := s.Problems(nil); len(all) > 0 {
			t.Errorf("the problems are %q, want none", all)
		}
		if s.Ask(t.Context()); m.asked != 2 {
			t.Error("the next call did not probe again")
		}
	})
}

func TestFirstContactMayTakeTheWholeStart(t *testing.T) {
	for _, isStarting := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			s := reachability.NewSilence(reachability.SilenceConfig{
				Mesh:       &oneMember{roundTrip: time.Hour, isNew: true},
				Devices:    func() []registry.Status { return []registry.Status{{Owner: garage}} },
				IsStarting: func() bool { return isStarting },
			})
			if s.Ask(t.Context()); (s.Of(garage) == 0) != isStarting {
				t.Errorf("starting=%v: garage is silent for %v, want 0 only while starting", isStarting, s.Of(garage))
			}
		})
	}
}

// slowMember is a fake mesh whose only other member, garage, has a path that is too slow to wait for.
type slowMember struct {
	oneMember
	path string
}

func (m *slowMember) Members() []mesh.Member {
	return []mesh.Member{{ID: garage, Name: "garage", State: mesh.Alive, Heard: 3 * time.Second, Path: m.path, RoundTrip: 900 * time.Millisecond}}
}

// Reused results must not hide that a slow host has lost its path in the meantime.
func TestSlowHostIsSilentOnceItsPathIsLost(t *testing.T) {
	for name, c := range map[string]struct {
		responseTime time.Duration
		pathLater    string
		want         time.Duration
	}{
		"the path is lost":                 {time.Hour, "", 3 * time.Second},
		"the path stays":                   {900 * time.Millisecond, "direct", 0},
		"the path moves":                   {900 * time.Millisecond, "relay", 0},
		"the path of a prompt host closes": {time.Millisecond, "", 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := &slowMember{oneMember{roundTrip: c.responseTime}, "direct"}
				s := reachability.NewSilence(reachability.SilenceConfig{
					Mesh:    m,
					Devices: func() []registry.Status { return []registry.Status{{Owner: garage}} },
				})
				if s.Ask(t.Context()); s.Of(garage) != 0 {
					t.Fatalf("garage is silent for %v although it has a path", s.Of(garage))
				}

				m.path = c.pathLater
				if s.Ask(t.Context()); s.Of(garage) != c.want || m.asked != 1 {
					t.Errorf("garage is silent for %v after %d probes, want %v after 1", s.Of(garage), m.asked, c.want)
				}
			})
		})
	}
}
