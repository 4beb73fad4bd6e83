package compat

import (
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/wait"
)

// dormantState is the state of a hub whose site has been offline for over a week. The file "dormant" was added in
// 0.7.0.
type dormantState struct{ *stateFixture }

// makeDormantState creates the state with the given release, and stops all agents.
func makeDormantState(t *testing.T, maker release) dormantState {
	s := dormantState{newPublicHome(t, maker, "home", "kept", "removed")}
	home := s.startMember(maker, "home", lab.Settings{"hub": true})
	for _, name := range []string{"kept", "removed"} {
		site := s.startMember(maker, name, lab.Settings{}, "home")
		observe.WaitMember(t, home, site, "be online", func(n client.Node) bool { return n.State == client.NodeAlive && n.Heard != nil })
		site.Stop()
	}
	home.Stop()

	// Rename the members file instead of waiting a week. Removing a member then makes the agent rewrite the file
	// itself.
	renamed := s.readState("members")
	s.write("home/dormant", renamed)
	for _, name := range []string{"members", "members.copy"} {
		if err := os.RemoveAll(s.path("home/" + name)); err != nil {
			t.Fatal(err)
		}
	}

	home = s.startMember(maker, "home", lab.Settings{"hub": true})
	home.MustRun("nodes", "remove", "removed", "--yes")
	wait.Until(t, "the hub to forget the removed member", func() bool { return len(s.readState("dormant")) < len(renamed) })
	home.Stop()
	return s
}

// shapes omits registry.json, whose content depends on whether a site has sent its list before it stops. hubRegistryState
// covers that file.
func (s dormantState) shapes() fileShapes {
	all := s.stateFixture.shapes()
	delete(all, "registry.json")
	delete(all, "registry.json.copy")
	return all
}

// wantOpenedBy loads the state with the other release and then with the original one. Both must list the dormant
// site.
func (s dormantState) wantOpenedBy(other release) {
	s.t.Helper()
	for _, r := range s.maker.readers(other) {
		home := s.startMember(r, "home", lab.Settings{"hub": true})
		if observe.NodeOf(s.t, home, "kept").ID.IsZero() {
			s.t.Errorf("%s does not list the dormant member that %s has stored", r.name, s.maker.name)
		}
		home.Stop()
	}
}

// adminState is the admin's state added in 0.7.0: removal-audit.json with a member that ignores a removal, more
// than two old secrets, attachments with the hangup option, and restricting-file.json.
type adminState struct {
	*stateFixture
	admins []string
}

// storedHangups are the attachments of adminState, by address.
var storedHangups = map[string]client.Hangup{"127.0.0.1:2001": "never", "127.0.0.1:2002": "replug"}

// makeAdminState creates the state with the given release, and stops all agents.
func makeAdminState(t *testing.T, maker release) adminState {
	s := adminState{stateFixture: newPublicHome(t, maker, "home", "laptop", "barn")}
	secret, err := os.ReadFile(s.path("cluster.secret"))
	if err != nil {
		t.Fatal(err)
	}
	s.write("home.secret", secret) // a rotation rewrites the file, so home needs its own

	home := s.startHome(maker)
	s.admins = []string{observe.NodeOf(t, home, "home").ID.String()}
	home.Stop()
	home = s.startHome(maker)
	for address, hangup := range storedHangups {
		home.MustRun("attach", "meter", "--tcp", address, "--hangup", string(hangup))
	}

	laptop := s.startMember(maker, "laptop", lab.Settings{}, "home")
	barn := s.startMember(maker, "barn", lab.Settings{}, "home")
	observe.WaitMembers(t, home, 3)
	barn.Stop()
	home.MustRun("nodes", "remove", "barn", "--yes")
	for range 3 {
		home.MustRun("secret", "rotate")
	}

	home.Stop()
	laptop.Stop()
	return s
}

func (s adminState) startHome(r release) *lab.Agent {
	s.t.Helper()
	return lab.StartAgentBy(s.t, r.program, s.network.Host("home"), "home", s.path("home.secret"), lab.Settings{
		"node":    lab.Settings{"state_dir": s.path("home")},
		"cluster": lab.Settings{"admins": s.admins},
		"devices": lab.Settings{"default_allow": "none"},
	})
}

// wantOpenedBy loads the state with the other release and then with the original one. The laptop stays off, so
// only removal-audit.json can show that it ignores the removal.
func (s adminState) wantOpenedBy(other release) {
	s.t.Helper()
	for _, r := range s.maker.readers(other) {
		// This comes first, because a start with the file writes restricting-file.json again.
		s.wantLockedWithoutFile(r, "SERIALSPAN_CLUSTER_ADMINS="+s.admins[0])

		home := s.startHome(r)
		observe.WaitProblemCode(s.t, home, problem.RemovalIncomplete, "laptop")
		status, err := home.Client().Status(s.t.Context())
		if err != nil || status.Key.Oldest != 1 {
			s.t.Errorf("%s has the keys %+v (%v), want key 1 as the oldest", r.name, status.Key, err)
		}
		for address, want := range storedHangups {
			if got := attachmentAt(s.t, home, address).Hangup; got != want {
				s.t.Errorf("in %s, the attachment at %s has hangup %q, want %q", r.name, address, got, want)
			}
		}
		home.Stop()
	}
}

// wantLockedWithoutFile starts an agent without a configuration file, and waits until it reports that its devices
// are locked. env has the agent's additional variables.
func (h *stateFixture) wantLockedWithoutFile(r release, env ...string) {
	h.t.Helper()
	if file, err := configs.Find(""); err == nil {
		lab.Skip(h.t, "an agent without --config would use this host's "+file)
	}

	dir, err := os.MkdirTemp("", "lab") // the test's own directory is too long for a socket
	if err != nil {
		h.t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	socket := dir + "/agent.sock"

	agent := h.network.Host("home").Command(h.t.Context(), r.program, "agent", "--socket", socket,
		"--set", "node.name=home", "--set", "node.state_dir="+h.path("home"), "--set", "devices.publish=listed")
	agent.Env = append(slices.Concat(os.Environ(), env), configs.SecretFileVariable+"="+h.path("home.secret"))
	agent.Stderr = h.t.Output()
	if err := agent.Start(); err != nil {
		h.t.Fatal(err)
	}
	defer func() {
		_ = agent.Process.Signal(os.Interrupt)
		_ = agent.Wait()
	}()

	wait.For(h.t, r.name+" to lock its devices", func() error {
		status, err := client.New(client.Config{Socket: socket}).StatusAnswer(h.t.Context())
		isLocked := slices.ContainsFunc(status.ProblemDetails, func(p client.Problem) bool { return p.Code == problem.ConfigEmpty })
		if err == nil && !isLocked {
			err = fmt.Errorf("the problems are %q", status.Problems)
		}
		return err
	})
}
