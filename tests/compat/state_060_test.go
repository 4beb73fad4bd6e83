package compat

import (
	"fmt"
	"net/netip"
	"os"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/wait"
)

// newPublicHome returns a stateFixture with a cluster secret, whose hosts have public addresses. Members at
// private addresses count as local, so these come from RFC 2544.
func newPublicHome(t *testing.T, maker release, hosts ...string) *stateFixture {
	h := &stateFixture{t: t, network: lab.NewNetwork(t), dir: t.TempDir(), maker: maker}
	for i, name := range hosts {
		h.network.AddHostAt(t, name, netip.AddrFrom4([4]byte{198, 18, byte(i), 2}))
	}
	secret, err := os.ReadFile(lab.NewSecretBy(t, maker.program))
	if err != nil {
		t.Fatal(err)
	}
	h.write("cluster.secret", secret)
	return h
}

// startMember starts the agent of one of newPublicHome's hosts. It joins through the hosts in join.
func (h *stateFixture) startMember(r release, name string, mesh lab.Settings, join ...string) *lab.Agent {
	h.t.Helper()
	addresses := []string{}
	for _, host := range join {
		addresses = append(addresses, h.network.Host(host).Addr.String())
	}
	return lab.StartAgentBy(h.t, r.program, h.network.Host(name), name, h.path("cluster.secret"), lab.Settings{
		"node": lab.Settings{"state_dir": h.path(name)}, "cluster": lab.Settings{"join": addresses}, "mesh": mesh,
	})
}

// followerState is the state of a site that follows a hub, added in 0.6.0: hubs.json, and the file "distant",
// which lists a site that was never contacted.
type followerState struct{ *stateFixture }

// makeFollowerState creates the state with the given release, and stops all agents.
func makeFollowerState(t *testing.T, maker release) followerState {
	s := followerState{newPublicHome(t, maker, "home", "hub", "far")}
	hub := s.startMember(maker, "hub", lab.Settings{"hub": true})
	far := s.startMember(maker, "far", lab.Settings{}, "hub")
	observe.WaitMember(t, hub, far, "be online", func(n client.Node) bool { return n.State == client.NodeAlive })
	far.Kill() // otherwise "home" could reach this host, and would save it in the state file "members"
	home := s.startMember(maker, "home", lab.Settings{}, "hub")
	observe.WaitMember(t, home, far, "be distant", func(n client.Node) bool { return n.Distant })
	for _, name := range []string{"hubs.json", "distant"} {
		wait.For(t, name, func() error { _, err := os.Stat(s.path("home/" + name)); return err })
	}
	home.Stop()
	hub.Stop()
	return s
}

// wantOpenedBy loads the state with the other release and then with the original one. The hub stays off, so home
// can learn of the other site only from the file "distant", and of the hub only from hubs.json.
func (s followerState) wantOpenedBy(other release) {
	s.t.Helper()
	for _, r := range s.maker.readers(other) {
		home := s.startMember(r, "home", lab.Settings{}, "hub")
		wait.For(s.t, fmt.Sprintf("%s to show the state of %s", r.name, s.maker.name), func() error {
			if far := observe.NodeOf(s.t, home, "far"); !far.Distant {
				return fmt.Errorf("the other site is %+v, want a distant member", far)
			}
			return nil
		})
		home.Stop()
	}
}

// forgottenState is the state of a host that has been cut off for over a week. The file "forgotten" was added in
// 0.6.0.
type forgottenState struct {
	*stateFixture
	keptID string // the NodeID of the member in the file
}

// makeForgottenState creates the state with the given release, and stops all agents.
func makeForgottenState(t *testing.T, maker release) forgottenState {
	s := forgottenState{stateFixture: newPublicHome(t, maker, "home", "kept", "removed")}
	kept := s.startMember(maker, "kept", lab.Settings{"relay": "on"})
	removed := s.startMember(maker, "removed", lab.Settings{"relay": "on"})
	home := s.startMember(maker, "home", lab.Settings{}, "kept", "removed")
	for _, member := range []*lab.Agent{kept, removed} {
		observe.WaitMember(t, home, member, "be online", func(n client.Node) bool { return n.State == client.NodeAlive && n.Heard != nil })
	}
	s.keptID = observe.NodeOf(t, home, "kept").ID.String()
	removedID := observe.NodeOf(t, home, "removed").ID.String()
	for _, a := range []*lab.Agent{home, kept, removed} {
		a.Stop()
	}

	// Rename the members file instead of waiting a week. Removing a member then makes the agent rewrite the file
	// itself.
	renamed := s.readState("members")
	s.write("home/forgotten", renamed)
	for _, name := range []string{"members", "members.copy"} {
		if err := os.RemoveAll(s.path("home/" + name)); err != nil {
			t.Fatal(err)
		}
	}

	home = s.startMember(maker, "home", lab.Settings{})
	home.MustRun("nodes", "remove", removedID, "--yes")
	home.Stop()
	if written := s.readState("forgotten"); len(written) >= len(renamed) {
		t.Fatalf("%s has not dropped the removed member from the file forgotten:\n%s", maker.name, written)
	}
	return s
}

// wantOpenedBy checks that the other release can load the state, and that the original one still can afterwards.
func (s forgottenState) wantOpenedBy(other release) {
	s.t.Helper()
	for _, r := range s.maker.readers(other) {
		home := s.startMember(r, "home", lab.Settings{})
		observe.WaitProblem(s.t, home, "serialspan nodes remove "+s.keptID)
		home.Stop()
	}
}
