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
	}
	if service, ok := client.FindService(agent.Socket()); ok {
		return startService(ctx, service, service.Restart)
	}
	return client.Errorf(client.Unsupported, "stop it and start it again", "restart the agent: it cannot do that itself")
}

// startService runs one of the service's commands that start it.
func startService(ctx context.Context, service client.Service, command string) error {
	if out, err := exec.CommandContext(ctx, "sh", "-c", command).CombinedOutput(); err != nil {
		return fmt.Errorf("start service: %w: %s; %q says more", err, strings.TrimSpace(string(out)), service.Log)
	}
	return nil
}
