package agent

import (
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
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
