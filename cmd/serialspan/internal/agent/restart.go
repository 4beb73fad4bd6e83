package agent

import (
	"fmt"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
	"github.com/serialspan/serialspan/mesh/identity"
)

var _ control.Restarter = (*Agent)(nil)

// Restart implements control.Restarter. Under systemd it fails: systemd ends a process that has
// said that it stops, and only a restart of the unit returns the PTYs.
func (a *Agent) Restart() error {
	if m := a.options.Manager; a.options.Restart == nil || m != nil && m.IsSystemd() {
		return client.Errorf(client.Unsupported, "restart its service", "restart the agent: it cannot do that itself")
	}
	a.log.Info("agent restarts on request")
	select {
	case a.options.Restart <- struct{}{}:
	default: // somebody else has asked already
	}
	return nil
}

// otherClusterProblem reports that the file of the secret is of another cluster than the one in
// use, "" if it is not.
func (a *Agent) otherClusterProblem() string {
	secret, err := identity.ReadSecretFile(a.secretFile.path)
	if err != nil || secret.Cluster == a.secret.Cluster {
		return ""
	}
	return fmt.Sprintf("cluster.secret_file: %s has the secret of another cluster now, %s, but the agent is still in the former one; restart the agent",
		a.secretFile.path, secret.Fingerprint())
}
