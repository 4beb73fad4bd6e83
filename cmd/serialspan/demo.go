package main

import (
	"log/slog"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/demo"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/process/logging"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh"
)

func (a *app) demoCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "demo",
		Short: "Try it without hardware: three agents and a simulated stick",
		Long: "demo runs three agents in one process. \"edge\" has a simulated stick, \"consumer\" attaches it as a TCP port and, " +
			"on Linux, as a PTY, and \"cloud\" lets the two find each other. \"edge\" also has a simulated meter that sends numbered readings, " +
			"and a simulated console for the terminal in the browser. The demo prints a link that signs you in to the web UI, and an admin token. " +
			"It needs no root, hardware or network. Press Ctrl-C to stop it and remove its files.",
		Args: cobra.NoArgs,
	}

	once := c.Flags().Bool("once", false, "test a round trip through each of the stick's attachments, then exit")
	outage := c.Flags().Bool("outage", false, "first read the meter during two network faults; with --once, fail if a reading is lost or duplicated")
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

		noRealPorts := publish.Ports{Discover: func() ([]profile.Candidate, error) { return nil, nil }}
		return demo.Run(c.Context(), demo.Config{
			Streams: a.streams(), Logger: logger, Once: *once, Outage: *outage, OpenStick: a.openStick,
			NewAgent: func(config configs.Config, logger *slog.Logger, socket mesh.Socket) (demo.Agent, error) {
				return a.newAgent(agent.Options{Config: config, Logger: logger, Version: version(), Socket: socket, Ports: noRealPorts})
			},
		})
	}

	return c
}
