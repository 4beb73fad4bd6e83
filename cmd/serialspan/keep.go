package main

import (
	"log/slog"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/process/servicemanager"
)

// keepTimeout is how long the keeper holds the PTYs open while it waits for the next agent.
const keepTimeout = time.Minute

func (a *app) keepCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "keep",
		Short: "Keep PTYs open while the agent's container is replaced",
		Long: "keep runs in a separate container alongside the agent, so that applications' PTYs and raw sockets stay open while the agent's " +
			"container is restarted or upgraded. On OpenRC, it runs as the serialspan-keeper service. It is not needed with " +
			"systemd. Both containers need access to the socket specified by $" + servicemanager.KeeperVariable + ".",
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			socket := os.Getenv(servicemanager.KeeperVariable)
			if socket == "" {
				return wrongUsage("keep: set $%s to the path of a socket that both containers can reach", servicemanager.KeeperVariable)
			}
			a.queueLog()
			logger := slog.New(slog.NewTextHandler(a.err, nil))
			a.logQueue.ReportTo(logger)

			removeIdleLink := func(files []*os.File) {
				if err := attach.RemoveIdleLink(files); err != nil {
					logger.Info("the link of an unused PTY stays, so the next agent will count a gap", "err", err)
				}
			}
			return servicemanager.Keep(c.Context(), socket, keepTimeout, removeIdleLink, logger)
		},
	}
}
