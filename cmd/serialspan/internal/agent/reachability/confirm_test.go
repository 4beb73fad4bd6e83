package reachability_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/reachability"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// askedMesh is a fake mesh that records which members are probed. All of them respond except garage.
type askedMesh struct {
	members []mesh.Member
	asked   []string
}

func (m *askedMesh) Members() []mesh.Member { return slices.Clone(m.members) }

func (m *askedMesh) Ask(_ context.Context, ids []identity.NodeID) []identity.NodeID {
	for _, member := range m.members {
		if slices.Contains(ids, member.ID) {
			m.asked = append(m.asked, member.Name)
		}
	}
	return slices.DeleteFunc(slices.Clone(ids), func(id identity.NodeID) bool { return id != garage })
}

func TestConfirmAsksOnlyMissedMembersAndRelays(t *testing.T) {
	for _, row := range []struct {
		name                  string
		isFollowed, isDistant bool
		want                  []string
	}{
		{"no hub", false, false, []string{"garage", "relay"}},
		{"partner behind a hub", true, false, []string{"garage"}},
		{"distant member", true, true, nil},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				relay, bystander := identity.NodeID{2}, identity.NodeID{3}
				m := &askedMesh{members: []mesh.Member{
					{ID: garage, Name: "garage", State: mesh.Dead, Path: "via relay", Heard: time.Minute, Distant: row.isDistant},
					{ID: relay, Name: "relay", State: mesh.Alive, Path: "direct", Heard: time.Minute, Followed: row.isFollowed},
					{ID: bystander, Name: "bystander", State: mesh.Alive, Path: "direct", Heard: time.Minute},
				}}
				s := reachability.NewSilence(reachability.SilenceConfig{
					Mesh:    m,
					Devices: func() []registry.Status { return []registry.Status{{Owner: garage}, {Owner: bystander}} },
				})
				if all := s.Problems(nil); len(all) != 1 {
					t.Fatalf("the problems are %q, want one", all)
				}

				s.Confirm(t.Context())
				if !slices.Equal(m.asked, row.want) {
					t.Errorf("Confirm asked %q, want %q", m.asked, row.want)
				}
				if s.Ask(t.Context()); !slices.Contains(m.asked, "bystander") {
					t.Error("Ask after Confirm did not probe the bystander")
				}
			})
		})
	}
}
