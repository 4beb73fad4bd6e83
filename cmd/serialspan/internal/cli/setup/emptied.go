package setup

import (
	"context"
	"slices"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/owner"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/settings"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/problem"
)

// RefuseEmptied returns an error if the configuration file has lost its restrictions by becoming empty. A command must
// not add to such a file, because the agent would accept the result and open the devices to every member.
func RefuseEmptied(ctx context.Context, command string, config configs.Config) error {
	if !config.IsFileEmpty() {
		return nil
	}
	if !settings.WouldLock(config, owner.HadRestrictingRule(config.Node.StateDir)) && !isRejectedByAgent(ctx, config) {
		return nil
	}
	if settings.IsStateUnreadable(config) {
		return client.Errorf(client.Refused, "run the same command as root, or put {} in the file to let every member open the devices",
			"%s: %s is empty, and you lack permission to check in %s whether it restricted access, so nothing was changed",
			command, config.File, config.Node.StateDir)
	}
	return client.Errorf(client.Refused, "restore the file, or put {} in it to let every member open the devices; then run the same command again",
		"%s: %s has become empty, and adding to it could lift access restrictions, so nothing was changed", command, config.File)
}

// isRejectedByAgent reports whether a running agent has rejected the configuration file, and so has locked its
// devices or kept its last valid configuration. Checking the state directory is not enough: the agent may use
// a different one, specified only in its own environment or in the file's lost content.
func isRejectedByAgent(ctx context.Context, config configs.Config) bool {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	status, err := client.New(client.Config{Socket: config.Control.Socket}).StatusAnswer(ctx)
	return err == nil && slices.ContainsFunc(status.ProblemDetails, func(p client.Problem) bool {
		return p.Object == config.File && (p.Code == problem.ConfigEmpty || p.Code == problem.ConfigInvalid)
	})
}
