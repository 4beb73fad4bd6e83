package agent_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/mesh/problem"
)

// provisionScene is a cluster in which shed has a provisioned identity, and a stick without a serial number.
type provisionScene struct {
	*clusterFixture
	server, shed *node
	file         string // node.identity_file of shed
	id           identity.NodeID
}

func inProvisionScene(t *testing.T, test func(*testing.T, *provisionScene)) {
	synctest.Test(t, func(t *testing.T) {
		s := &provisionScene{clusterFixture: newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})}
		s.file = filepath.Join(t.TempDir(), "shed")
		s.id = s.provisionNew()
		s.server = s.start(&node{name: "server"})
		s.shed = s.start(s.blankShed(oldSystem))
		s.wantStick()
		test(t, s)
	})
}

// blankShed returns a stopped shed with an empty state directory.
func (s *provisionScene) blankShed(machineID string) *node {
	n := radio().node("shed", []string{s.server.addr.String()})
	n.machineID = machineID
	s.useFile(n, s.file)
	return n
}

func (s *provisionScene) useFile(n *node, path string) {
	before := n.change
	n.change = func(c *configs.Config) {
		if before != nil {
			before(c)
		}
		c.Node.IdentityFile = path
	}
}

func (s *provisionScene) provision(text string) {
	if err := os.WriteFile(s.file, []byte(text), 0o600); err != nil {
		s.t.Fatal(err)
	}
}

func (s *provisionScene) provisionNew() identity.NodeID {
	id, _ := identity.Generate()
	s.provision(id.Text())
	return id.ID()
}

func (s *provisionScene) wantStick() {
	s.t.Helper()
	s.net.WaitFor(30*time.Second, "the stick", s.server.resolves("stick"))
	s.server.opens(s.t, "stick")
	if got := s.shed.Status().ID; got != s.id {
		s.t.Fatalf("shed is member %v, want %v", got, s.id)
	}
}

// wantFinding waits until shed has a problem or note with the code, and returns its next step.
func (s *provisionScene) wantFinding(code problem.Code) string {
	s.t.Helper()
	shed := &adminHost{node: s.shed}
	s.net.WaitFor(30*time.Second, string(code), func() bool { return shed.finding(code) != "" })
	return shed.finding(code)
}

// restartWithoutIdentity deletes the identity in shed's state directory, and restarts shed.
func (s *provisionScene) restartWithoutIdentity() {
	if err := os.Remove(filepath.Join(s.shed.dir, "identity")); err != nil {
		s.t.Fatal(err)
	}
	s.restart(s.shed)
}

func TestBlankHostIsTheSameMember(t *testing.T) {
	inProvisionScene(t, func(t *testing.T, s *provisionScene) {
		s.restart(s.shed) // a blank host's boot counter is then behind
		s.wantStick()
		s.shed.crash()
		time.Sleep(time.Minute)

		s.shed = s.start(s.blankShed(newSystem))
		s.wantStick()
		s.waitForNoProblem(s.server, s.shed)
	})
}

// A state directory from a different system keeps its identity if that is provisioned. Otherwise it is replaced.
func TestProvisionedIdentityWithForeignState(t *testing.T) {
	inProvisionScene(t, func(t *testing.T, s *provisionScene) {
		s.shed.machineID = newSystem
		s.restart(s.shed)
		s.wantStick()
		s.waitForNoProblem(s.shed)

		other := s.provisionNew()
		s.shed.machineID = "third system"
		s.restart(s.shed)
		if got := s.shed.Status().ID; got != other {
			t.Errorf("shed is member %v, want the provisioned %v", got, other)
		}
	})
}

// The state's identity wins. Both remedies in the advice end the problem.
func TestProvisionedIdentityMismatch(t *testing.T) {
	inProvisionScene(t, func(t *testing.T, s *provisionScene) {
		stored := filepath.Join(s.shed.dir, "identity")
		s.provisionNew()
		s.restart(s.shed)
		s.wantStick()
		if got, want := s.wantFinding(problem.IdentityMismatch), "copy the content of "+stored+" to "+s.file; !strings.Contains(got, want) {
			t.Errorf("status has %q, want %q", got, want)
		}
		content, _ := os.ReadFile(stored)
		s.provision(string(content))
		s.waitForNoProblem(s.shed)

		other := s.provisionNew()
		if got, want := s.wantFinding(problem.IdentityMismatch), "delete "+stored; !strings.Contains(got, want) {
			t.Errorf("status has %q, want %q", got, want)
		}
		s.restartWithoutIdentity()
		if got := s.shed.Status().ID; got != other || (&adminHost{node: s.shed}).finding(problem.IdentityMismatch) != "" {
			t.Errorf("shed is member %v with the problems %q, want %v without a mismatch", got, s.shed.Status().Problems, other)
		}
	})
}

// A host that has an identity starts whatever is provisioned, and reports what is wrong.
func TestProvisionedIdentityUnusable(t *testing.T) {
	inProvisionScene(t, func(t *testing.T, s *provisionScene) {
		s.provision("ssk1truncated")
		s.restart(s.shed)
		s.wantStick()
		s.wantFinding(problem.IdentityUnreadable)

		s.useFile(s.shed, filepath.Dir(s.file))
		s.restart(s.shed)
		s.wantFinding(problem.IdentityUnreadable) // the directory's file with the host's name
		if err := os.Remove(s.file); err != nil {
			t.Fatal(err)
		}
		s.wantFinding(problem.NoteIdentityMissing)
		s.waitForNoProblem(s.shed)
	})
}

func TestProvisionedIdentityStaysRemoved(t *testing.T) {
	inProvisionScene(t, func(t *testing.T, s *provisionScene) {
		s.shed.stop()
		if _, err := s.server.RemoveNode(t.Context(), "shed"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		s.shed = s.start(s.blankShed(newSystem))
		if got, want := s.wantFinding(problem.IdentityRemoved), "replace the identity in "+s.file; !strings.Contains(got, want) {
			t.Errorf("status has %q, want %q", got, want)
		}

		s.id = s.provisionNew()
		if got := s.wantFinding(problem.IdentityRemoved); strings.Contains(got, "replace") || len(s.shed.Status().Problems) != 1 {
			t.Errorf("status has %q, want only the advice to delete the stored identity", s.shed.Status().Problems)
		}
		s.restartWithoutIdentity()
		s.net.WaitFor(30*time.Second, "the new member", func() bool { return s.server.Status().Members == 2 })
	})
}

// Two hosts with one provisioned identity are clones. Separate works once the copy has a different one.
func TestProvisionedIdentityUsedTwice(t *testing.T) {
	inProvisionScene(t, func(t *testing.T, s *provisionScene) {
		original := s.shed
		time.Sleep(time.Minute)
		s.shed = s.start(s.blankShed(newSystem))
		if got, want := s.wantFinding(problem.IdentityIsCopy), "replace the identity in "+s.file; !strings.Contains(got, want) {
			t.Errorf("status has %q, want %q", got, want)
		}
		s.net.WaitFor(time.Minute, "the original to report the copy", original.reports("a copy"))
		if _, err := s.shed.Separate(client.SeparateRequest{}); !errors.Is(err, client.Refused) {
			t.Errorf("Separate returned %v, want Refused", err)
		}

		other := s.provisionNew()
		if _, err := s.shed.Separate(client.SeparateRequest{}); err != nil {
			t.Fatal(err)
		}
		s.restart(s.shed)
		if got := s.shed.Status().ID; got != other {
			t.Errorf("the copy is member %v, want %v", got, other)
		}
	})
}
