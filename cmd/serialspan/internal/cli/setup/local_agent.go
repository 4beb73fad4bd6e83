package setup

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/cluster"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/poll"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

// These files of the state directory hold this host's identity, and one that "accept --board" can restore.
const (
	identityFile = "identity"
	setAsideFile = "identity.from-another-machine"
)

// localAgent is what "join" knows about the agent that belongs to an existing configuration.
type localAgent struct {
	agentStatus // zero unless isRunning
	client      *client.Client
	isRunning   bool
}

// findLocalAgent asks the agent for its status. The agent on the default socket may belong to a different
// configuration, so it counts only if it uses this configuration's identity or one of the given secrets.
func findLocalAgent(ctx context.Context, config configs.Config, secrets ...identity.Secret) *localAgent {
	a := &localAgent{client: client.New(client.Config{Socket: config.Control.Socket})}
	status, err := a.client.StatusAnswer(ctx)
	if err != nil {
		return a
	}

	id, err := storedNodeID(config, identityFile)
	hasIdentity := err == nil && id == status.ID
	hasSecret := slices.ContainsFunc(secrets, func(s identity.Secret) bool { return s.Fingerprint() == status.Cluster })
	if hasIdentity || hasSecret {
		a.isRunning = true
		a.status = status
	}
	return a
}

// awaitStart updates the status until an agent that has just started has reached a member, or expects none.
func (a *localAgent) awaitStart(ctx context.Context) error {
	if !a.status.Starting {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, cluster.StartLimit+requestTimeout)
	defer cancel()
	return poll.Until(ctx, "the agent has started", func() bool {
		status, err := a.client.StatusAnswer(ctx)
		if err != nil {
			return false
		}
		a.status = status
		return !status.Starting || a.reachesMembers()
	})
}

// awaitAdmission updates the status while the agent is locked out, for at most StartTimeout.
func (a *localAgent) awaitAdmission(ctx context.Context) {
	if !a.isLockedOut() {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, StartTimeout)
	defer cancel()
	_ = poll.Until(ctx, "a member accepts the secret", func() bool { // after a timeout, the status still has the problem
		if status, err := a.client.StatusAnswer(ctx); err == nil {
			a.status = status
		}
		return !a.isLockedOut()
	})
}

// recheckTimeout is how long the members may take to say that they no longer consider this host removed.
const recheckTimeout = 3 * time.Second

// recheckRemoval makes the agent contact the members again, and updates the status. The removal that the agent
// reports has lapsed if the members have removed its issuer since the last attempt.
func (a *localAgent) recheckRemoval(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, recheckTimeout)
	defer cancel()

	if i := slices.IndexFunc(a.status.Nodes, func(n client.Node) bool { return !n.Self && n.State != client.NodeRemoved }); i >= 0 {
		pinging, stop := context.WithTimeout(ctx, recheckTimeout/3)
		_, _ = a.client.Ping(pinging, a.status.Nodes[i].ID.String()) // it fails, but makes a removed agent try all addresses
		stop()
	}
	_ = poll.Until(ctx, "the removal has lapsed", func() bool { // after a timeout, the status still has the problem
		if status, err := a.client.StatusAnswer(ctx); err == nil {
			a.status = status
		}
		return !a.reports(problem.IdentityRemoved)
	})
}

// isJustCutOff reports whether the agent's secret is refused, and the members that it still shows as online do not
// respond. That is so for some seconds after they have disconnected it. It tries only a few of them.
func (a *localAgent) isJustCutOff(ctx context.Context) bool {
	const maxPinged = 3
	if !a.reports(problem.SecretOutdated) {
		return false
	}
	online := slices.DeleteFunc(slices.Clone(a.status.Nodes), func(n client.Node) bool { return n.Self || n.State != client.NodeAlive })
	return !slices.ContainsFunc(online[:min(len(online), maxPinged)], func(n client.Node) bool {
		ctx, cancel := context.WithTimeout(ctx, recheckTimeout)
		defer cancel()
		_, err := a.client.Ping(ctx, n.ID.String())
		return err == nil
	})
}

// agentStatus interprets the status of an agent. The zero value has no problems, and reaches no members.
type agentStatus struct{ status client.StatusAnswer }

func (a agentStatus) reports(code problem.Code) bool {
	return slices.ContainsFunc(a.status.ProblemDetails, func(p client.Problem) bool { return p.Code == code })
}

func (a agentStatus) reachesMembers() bool {
	return slices.ContainsFunc(a.status.Nodes, func(n client.Node) bool { return !n.Self && n.State == client.NodeAlive })
}

// isLockedOut reports whether the agent reaches no member because its secret is outdated. The problem alone proves
// nothing: a healthy host also reports it if one member has a newer secret, even if that member is not an admin.
func (a agentStatus) isLockedOut() bool {
	return a.reports(problem.SecretOutdated) && !a.reachesMembers()
}

// isAdmin reports whether the agent is in its own cluster.admins, which may come from its environment or flags.
func (a agentStatus) isAdmin() bool { return a.status.Key != nil && a.status.Key.Admin }

// isBehind reports whether the agent uses neither this secret nor one with a higher key number.
func (a agentStatus) isBehind(secret identity.Secret) bool {
	isAhead := a.status.Key != nil && a.status.Key.Number > secret.KeyNumber
	return !isAhead && a.status.Cluster != secret.Fingerprint()
}

// storedNodeID returns the NodeID of an identity file in the state directory. The error wraps fs.ErrNotExist
// if there is no such file.
func storedNodeID(config configs.Config, name string) (identity.NodeID, error) {
	path := filepath.Join(config.Node.StateDir, name)
	content, err := os.ReadFile(path)
	if err != nil {
		return identity.NodeID{}, err
	}

	id, _, err := identity.ParseFile(content, "")
	if err != nil {
		return identity.NodeID{}, fmt.Errorf("read identity %q: %w", path, err)
	}
	return id.ID(), nil
}
