package setup

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
)

// RestartAgent restarts the agent that runs. It may return before the agent has stopped.
func RestartAgent(ctx context.Context, agent *client.Client) error {
	err := agent.Restart(ctx)
	switch {
	case err == nil:
		return nil
	case !errors.Is(err, client.Unsupported) && !errors.Is(err, client.Invalid): // 0.1.0 answers Invalid
		return err
	case isService(agent.Socket()):
		return systemctl(ctx, "systemctl restart serialspan")
	}
	return client.Errorf(client.Unsupported, "stop it and start it again", "restart the agent: it cannot do that itself")
}

func isService(socket string) bool {
	return strings.HasPrefix(client.StartCommand(socket), "systemctl")
}

// systemctl runs a command that starts the service.
func systemctl(ctx context.Context, command string) error {
	words := strings.Fields(command)
	if out, err := exec.CommandContext(ctx, words[0], words[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("start service: %w: %s; \"journalctl -u serialspan\" says more", err, strings.TrimSpace(string(out)))
	}
	return nil
}
