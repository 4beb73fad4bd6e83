package main

import (
	"context"
	"fmt"
	"os"
	"syscall"
)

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
