package main

import (
	"io"
	"log/slog"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/demo"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/process/logging"
	"github.com/serialspan/serialspan/configs"
)

func (a *app) demoCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "demo",
		Short: "Try it without hardware: three agents and a simulated stick",
		Long: "demo runs three agents in one process. \"edge\" has a simulated stick, \"consumer\" attaches it as a TCP port and, " +
			"on Linux, as a PTY, and \"cloud\" lets the two find each other. It prints the address of the web UI and a token to " +
			"sign in with. It needs no root, hardware or network. Press Ctrl-C to stop it and remove its files.",
		Args: cobra.NoArgs,
	}
	once := c.Flags().Bool("once", false, "test a round trip through each attachment, then exit")
	verbose := c.Flags().Bool("verbose", false, "show the agents' logs")
	c.RunE = func(c *cobra.Command, _ []string) error {
		level := "error"
		if *verbose {
			level = "debug"
		}
		logger, err := logging.New(a.err, configs.Log{Level: level}, new(slog.LevelVar))
		if err != nil {
			return err
		}
		return demo.Run(c.Context(), demo.Config{
			Streams: a.streams(), Logger: logger, Once: *once, OpenStick: a.openStick,
			NewAgent: func(config configs.Config, logger *slog.Logger) (demo.Agent, error) {
				return a.newAgent(agentOptions{Config: config, Logger: logger, Version: version()})
			},
		})
	}
	return c
}

// openStick makes the PTY for the simulated stick of the demo.
func openStick() (master io.ReadWriteCloser, slave string, err error) {
	return publish.OpenSimulatedPTY()
}
