package main

import (
	"io"

	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/setup"
)

// newAgent makes the agent of this machine.
func newAgent(options agentOptions) (runner, error) {
	var restart chan struct{}
	if options.Reload != nil { // the demo has several agents in its process
		setup.ForgetLeftCluster(options.Config)
		restart = make(chan struct{}, 1)
	}
	a, err := agent.New(agent.Options{
		Config: options.Config, Logger: options.Logger, Level: options.Level, Version: options.Version, Reload: options.Reload,
		Hangups: options.Hangups, Manager: options.Manager, Restart: restart, ManagerErr: options.ManagerErr, IsApp: setup.IsHomeAssistantApp(),
	})
	if err != nil {
		return nil, err
	}
	return restartable{a, restart}, nil
}

// openStick makes the PTY for the simulated stick of the demo.
func openStick() (master io.ReadWriteCloser, slave string, err error) {
	return publish.OpenSimulatedPTY()
}
