package packaging

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/internal/haapp"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/wait"
)

// appClusters is an app without saved options, and two hosts in separate clusters.
type appClusters struct {
	haapp.App
	t           *testing.T
	shed, attic *lab.Agent
}

func newAppClusters(t *testing.T) appClusters {
	t.Parallel()
	lab.NeedRoot(t)
	network := lab.NewNetwork(t, "ha", "shed", "attic")
	start := func(name string) *lab.Agent {
		return lab.StartAgent(t, network.Host(name), name, lab.NewSecret(t), nil)
	}
	s := appClusters{App: haapp.NewOn(t, network.Host("ha")), t: t, shed: start("shed"), attic: start("attic")}
	s.IsFresh = true
	return s
}

// invite returns the command that a member prints.
func invite(member *lab.Agent) string {
	return "serialspan join " + observe.Invitation.FindString(member.MustRun("invite"))
}

// run starts the app, waits until its status satisfies check, and cuts its power.
func (s appClusters) run(options lab.Settings, check func(client.StatusAnswer) bool) (status client.StatusAnswer) {
	s.t.Helper()
	_, kill := s.Start(options)
	defer kill()
	wait.For(s.t, "the app's status", func() (err error) {
		if status, err = s.Client().StatusAnswer(s.t.Context()); err == nil && !check(status) {
			err = fmt.Errorf("it is %+v", status)
		}
		return err
	})
	return status
}

func anyStatus(client.StatusAnswer) bool { return true }

// reaches returns a check that the app reaches a member, and has stored it.
func (s appClusters) reaches(name string) func(client.StatusAnswer) bool {
	return func(status client.StatusAnswer) bool {
		members, _ := os.ReadFile(filepath.Join(s.Data, "members"))
		isReached := func(n client.Node) bool { return n.Name == name && n.State == client.NodeAlive }
		return len(members) > 100 && slices.ContainsFunc(status.Nodes, isReached) && !hasFailedInvitation(status)
	}
}

func hasFailedInvitation(status client.StatusAnswer) bool {
	return slices.ContainsFunc(status.ProblemDetails, func(p client.Problem) bool { return p.Code == problem.JoinInvitation })
}

func (s appClusters) wantRefusal(options lab.Settings, want string) {
	s.t.Helper()
	if out, err := s.Command(options, "agent").CombinedOutput(); err == nil || !strings.Contains(string(out), want) {
		s.t.Errorf("the app ended with %v: %s; want an error with %q", err, out, want)
	}
}

// TestAppCreatesAndJoins follows an app from its own cluster into two others.
func TestAppCreatesAndJoins(t *testing.T) {
	s := newAppClusters(t)
	own := s.run(nil, anyStatus).Cluster
	s.run(nil, func(client.StatusAnswer) bool { // a clean stop writes more files, which must not count as members
		hasStopped := s.HasStored("log", "agent stopped")
		if !hasStopped {
			_ = s.Client().Restart(t.Context()) // fails while the agent is stopping
		}
		return hasStopped
	})
	if again := s.run(lab.Settings{"secret": ""}, anyStatus).Cluster; again != own {
		t.Errorf("after a restart, the cluster is %s, want %s", again, own)
	}

	mistyped := lab.Settings{"secret": invite(s.shed)[:40]}
	if kept := s.run(mistyped, hasFailedInvitation).Cluster; kept != own {
		t.Errorf("after a failed invitation, the cluster is %s, want %s", kept, own)
	}

	// The hosts are not on one LAN, so the app needs the invitation's address.
	toShed := lab.Settings{"secret": "sudo " + invite(s.shed) + " --via " + s.shed.Host().Addr.String()}
	for _, options := range []lab.Settings{toShed, toShed, nil} {
		s.run(options, s.reaches("shed"))
	}

	s.wantRefusal(lab.Settings{"secret": invite(s.attic)}, "option leave")
	s.run(nil, s.reaches("shed"))

	// The app keeps a member's response only while the invitation stays in the option.
	toAttic := lab.Settings{"secret": invite(s.attic)}
	s.wantRefusal(toAttic, "option leave")
	toAttic["leave"] = true
	s.run(toAttic, s.reaches("attic"))
}

// TestAppKeepsClusterWithMembers checks that the app's own cluster does not yield once a host has joined it.
func TestAppKeepsClusterWithMembers(t *testing.T) {
	s := newAppClusters(t)
	s.run(nil, anyStatus)

	file := filepath.Join(s.Data, "cluster.secret")
	s.attic.Stop()
	lab.StartAgent(t, s.attic.Host(), "attic", file, nil)
	s.run(lab.Settings{"cluster_join": []string{s.attic.Host().Addr.String()}}, s.reaches("attic"))
	s.wantRefusal(lab.Settings{"secret": invite(s.shed)}, "option leave")
	s.wantRefusal(lab.Settings{"secret": haapp.NewSecretText(t)}, "option leave")
}

// TestAppNeverReplacesItsCluster starts the app with a failed invitation, and with a damaged or missing secret.
func TestAppNeverReplacesItsCluster(t *testing.T) {
	s := newAppClusters(t)
	file := filepath.Join(s.Data, "cluster.secret")
	wantNoSecret := func() {
		t.Helper()
		if _, err := os.Stat(file); !errors.Is(err, fs.ErrNotExist) {
			t.Fatalf("the app has created a secret (%v)", err)
		}
	}

	expired := lab.Settings{"secret": invite(s.attic)}
	s.attic.Stop()
	s.wantRefusal(expired, "did not respond")
	wantNoSecret()

	s.run(lab.Settings{"secret": invite(s.shed)}, s.reaches("shed"))
	if err := os.WriteFile(file, []byte("ssp1 torn"), 0o600); err != nil {
		t.Fatal(err)
	}
	s.wantRefusal(nil, "is damaged")

	if err := errors.Join(os.Remove(file), os.Remove(filepath.Join(s.Data, "app-cluster.json"))); err != nil {
		t.Fatal(err)
	}
	s.wantRefusal(nil, "secret is missing")
	wantNoSecret()
	s.run(lab.Settings{"secret": invite(s.shed), "leave": true}, s.reaches("shed"))
}
