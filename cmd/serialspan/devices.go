package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
)

func (a *app) devicesCommand() *cobra.Command {
	return listing[client.DevicesAnswer]{
		use: "devices", short: "List the serial devices in the cluster", list: client.ListDevices, aliases: []string{"ls"},
		get: func(ctx context.Context, c *client.Client) (client.DevicesAnswer, error) {
			return c.DevicesAnswer(ctx)
		},
		print: view.Devices,
	}.command(a)
}
