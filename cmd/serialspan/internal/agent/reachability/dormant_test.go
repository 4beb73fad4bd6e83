package reachability_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/reachability"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/registry"
)

func TestDormantMemberIsReportedButNotAskedAbout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &askedMesh{members: []mesh.Member{{ID: garage, Name: "garage", State: mesh.Dead, Dormant: true, Heard: 200 * time.Hour}}}
		s := reachability.NewSilence(reachability.SilenceConfig{
			Mesh:    m,
			Devices: func() []registry.Status { return []registry.Status{{Owner: garage}} },
		})
		if all := s.Problems(nil); len(all) != 1 {
			t.Fatalf("problems: %q, want one for the offline host", all)
		}
		s.Confirm(t.Context())
		s.Ask(t.Context())
		if len(m.asked) > 0 {
			t.Errorf("asked %q, want nobody", m.asked)
		}
	})
}
