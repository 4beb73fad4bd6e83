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
}

func (m *onePath) Members() []mesh.Member {
	return []mesh.Member{{ID: garage, State: mesh.Alive, Path: "direct"}}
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
