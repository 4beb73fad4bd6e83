package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
)

func (a *app) nodesCommand() *cobra.Command {
	c := listing[client.NodesAnswer]{
		use: "nodes", short: "List the members of the cluster", list: client.ListNodes,
		get: func(ctx context.Context, c *client.Client) (client.NodesAnswer, error) {
			nodes, err := c.Nodes(ctx)
			return client.NodesAnswer{API: client.Version, Nodes: nodes}, err
		},
		print: view.Nodes,
	}.command(a)
	c.AddCommand(a.nodesRemoveCommand())
	return c
}
