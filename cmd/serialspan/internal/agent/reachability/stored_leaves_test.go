package reachability_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/reachability"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// restartedHub is a fake mesh of a hub. None of its members responds.
type restartedHub []mesh.Member

func (h restartedHub) Members() []mesh.Member {
	return append([]mesh.Member{{ID: identity.NodeID{9}, Self: true, Hub: true, State: mesh.Alive}}, h...)
}

func (h restartedHub) Ask(_ context.Context, ids []identity.NodeID) []identity.NodeID { return ids }

func TestStoredLeafIsReportedOnlyIfItIsDue(t *testing.T) {
	for name, row := range map[string]struct {
		isStopped, isMetered, isPaced, isStarting bool
		want                                      int
	}{
		"due":      {want: 1},
		"stopped":  {isStopped: true},
		"metered":  {isMetered: true},
		"paced":    {isPaced: true},
		"starting": {isStarting: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := reachability.NewSilence(reachability.SilenceConfig{
				Mesh:       restartedHub{{ID: garage, Name: "garage", Leaf: true, Heard: -1, Stopped: row.isStopped, Metered: row.isMetered}},
				Devices:    func() []registry.Status { return []registry.Status{{Owner: garage}} },
				IsStarting: func() bool { return row.isStarting },
				IsPacing:   func(identity.NodeID) bool { return row.isPaced },
			})
			s.Ask(t.Context())
			time.Sleep(time.Minute) // the report must last without further probes
			if got := s.Problems(nil); len(got) != row.want {
				t.Errorf("%s: got the problems %v, want %d", name, got, row.want)
			}
		})
	}
}
