package observe

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// NodeOf returns the agent's entry for a member, or the zero value if there is none.
func NodeOf(t *testing.T, a *lab.Agent, name string) client.Node {
	t.Helper()
	nodes, err := a.Client().Nodes(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	i := slices.IndexFunc(nodes, func(n client.Node) bool { return n.Name == name })
	if i < 0 {
		return client.Node{}
	}
	return nodes[i]
}

// WaitPath waits until the agent reaches the member on the path.
func WaitPath(t *testing.T, a *lab.Agent, name, path string) time.Duration {
	t.Helper()
	return wait.For(t, fmt.Sprintf("%s to reach %s on path %q", a.Name, name, path), CheckPath(t, a, name, path))
}

// CheckPath returns the condition that WaitPath polls, for use with a different timeout.
func CheckPath(t *testing.T, a *lab.Agent, name, path string) func() error {
	return func() error {
		if n := NodeOf(t, a, name); n.Path != path {
			return fmt.Errorf("it is %q", n.Path)
		}
		return nil
	}
}

// WaitMember waits until an agent's entry for a member passes a check.
func WaitMember(t *testing.T, viewer, member *lab.Agent, what string, check func(client.Node) bool) {
	t.Helper()
	viewer.WaitControl()
	wait.For(t, fmt.Sprintf("%s to %s at %s", member.Name, what, viewer.Name), func() error {
		if n := NodeOf(t, viewer, member.Name); !check(n) {
			return fmt.Errorf("member = %+v", n)
		}
		return nil
	})
}

// WantKey checks that the secret file at path has the given key number.
func WantKey(t *testing.T, path string, number uint32) {
	t.Helper()
	have, err := identity.ReadSecretFile(path)
	if err != nil || have.KeyNumber != number {
		t.Errorf("%s has key %d (%v), want %d", path, have.KeyNumber, err, number)
	}
}

// WaitMembers waits until the agent's status shows the given number of members.
func WaitMembers(t *testing.T, a *lab.Agent, members int) {
	t.Helper()
	wait.For(t, fmt.Sprintf("%s to see %d members", a.Name, members), func() error {
		status, err := a.Client().Status(t.Context())
		if err == nil && status.Members != members {
			err = fmt.Errorf("it sees %d", status.Members)
		}
		return err
	})
}

// RunningID waits until an agent answers, and returns its NodeID.
func RunningID(t *testing.T, agent *client.Client) (id identity.NodeID) {
	t.Helper()
	wait.For(t, "the agent", func() error {
		status, err := agent.Status(t.Context())
		id = status.ID
		return err
	})
	return id
}
