package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"

	"github.com/serialspan/serialspan/bridge/client"
)

// restartAgent restarts the agent that runs. It may return before the agent has stopped.
func restartAgent(ctx context.Context, agent *client.Client) error {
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

// restartable is an agent whose process starts anew when the agent asks for it.
type restartable struct {
	runner
	asked <-chan struct{}
}

// Run runs the agent. For a restart it stops the agent and executes the program again, with the
// same process ID, arguments and terminal.
func (r restartable) Run(ctx context.Context) error {
	running, stop := context.WithCancel(ctx)
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- r.runner.Run(running) }()
	select {
	case err := <-ended:
		return err
	case <-r.asked:
	}
	stop()
	if err := <-ended; err != nil || ctx.Err() != nil {
		return err
	}
	program, err := os.Executable()
	if err == nil {
		err = syscall.Exec(program, os.Args, os.Environ())
	}
	return fmt.Errorf("restart the agent: %w; start it again", err)
}
