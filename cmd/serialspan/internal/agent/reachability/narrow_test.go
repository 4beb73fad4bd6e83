package reachability_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/reachability"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

// onePath is a mesh with a direct path to one member, garage.
type onePath struct {
	passes atomic.Int32 // the largest datagram that arrives, in bytes
	trials atomic.Int32

	isFull    bool
	roundTrip time.Duration
	upFrom    time.Time // there is no path until then
}

func (m *onePath) Members() []mesh.Member {
	if time.Now().Before(m.upFrom) {
		return []mesh.Member{{ID: garage, State: mesh.Alive}}
	}
	return []mesh.Member{{ID: garage, State: mesh.Alive, Path: "direct", LineIsFull: m.isFull, RoundTrip: m.roundTrip, LatestRoundTrip: 2 * time.Second}}
}

func (m *onePath) TryPathSize(context.Context, identity.NodeID) (mesh.PathSize, error) {
	m.trials.Add(1)
	return mesh.PathSize{Path: "direct", Data: 1280, There: int(m.passes.Load()), Headers: 28}, nil
}

func TestOnlySuspectPathsAreMeasured(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := new(onePath)
		m.passes.Store(1000)
		paths := reachability.NewNarrowPaths(reachability.NarrowConfig{Mesh: m, ShortTimeout: time.Second, NameOf: func(identity.NodeID) string { return "garage" }, OnChange: func() {}})
		go paths.Run(t.Context())
		time.Sleep(time.Hour + time.Second)
		if n := m.trials.Load(); n != 0 {
			t.Errorf("a healthy path was measured %d times, want 0", n)
		}

		paths.Suspect(garage, time.Now())
		synctest.Wait()
		if all := problem.Texts(paths.Problems()); len(all) != 1 || !strings.Contains(all[0], "IP packets of 1028 bytes arrive, but SerialSpan needs 1308") {
			t.Errorf("the problems are %q, want one with the measured and required packet sizes", all)
		}

		m.passes.Store(1280)
		if paths.Check(t.Context(), func(identity.NodeID) bool { return true }); paths.Problem(garage).String() == "" {
			t.Error("Check measured the path to a member that it should skip")
		}
		paths.Check(t.Context(), func(identity.NodeID) bool { return false })
		if cause := paths.Problem(garage).String(); cause != "" {
			t.Errorf("the cause is %q after the path recovered, want none", cause)
		}
	})
}

// The losses on a narrow path can make it count as congested. It must be measured all the same, but a link that
// is really congested must not be.
func TestNarrowPathThatSeemsCongested(t *testing.T) {
	const ms = time.Millisecond
	for name, test := range map[string]struct {
		roundTrip, wait time.Duration // a wait of 0 means that no program is waiting
		outage          time.Duration // at the start of the wait
		wantMeasured    bool
	}{
		"no queue, and a program is stalled":  {20 * ms, 11 * time.Second, 0, true},
		"a queue, and a program is stalled":   {900 * ms, time.Minute, 0, false},
		"a policer, and a program is delayed": {20 * ms, 9 * time.Second, 0, false},
		"a policer, and no program waits":     {20 * ms, 0, 0, false},
		"a policer, after an outage":          {20 * ms, 28 * time.Second, 20 * time.Second, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := &onePath{isFull: true, roundTrip: test.roundTrip, upFrom: time.Now().Add(test.outage)}
			m.passes.Store(1000)
			paths := reachability.NewNarrowPaths(reachability.NarrowConfig{Mesh: m, ShortTimeout: time.Second, NameOf: func(identity.NodeID) string { return "garage" }, OnChange: func() {}})
			go paths.Run(t.Context())

			paths.Suspect(garage, time.Time{})
			for began := time.Now(); time.Since(began) < test.wait; time.Sleep(500 * ms) {
				paths.Suspect(garage, began)
			}
			time.Sleep(time.Minute)

			isMeasured, isReported := m.trials.Load() > 0, len(paths.Problems()) > 0
			if isMeasured != test.wantMeasured || isReported != test.wantMeasured {
				t.Errorf("%s: measured = %v and reported = %v, want both %v", name, isMeasured, isReported, test.wantMeasured)
			}
		})
	}
}
