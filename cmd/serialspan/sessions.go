package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
)

func (a *app) sessionsCommand() *cobra.Command {
	return listing[client.SessionsAnswer]{
		use: "sessions", short: "List who is using this host's devices, and which devices this host is using", list: client.ListSessions,
		get: func(ctx context.Context, c *client.Client) (client.SessionsAnswer, error) {
			sessions, err := c.Sessions(ctx)
			return client.SessionsAnswer{API: client.Version, Sessions: sessions}, err
		},
		print: view.Sessions,
	}.command(a)
}
