package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/output"
)

func (a *app) nodesCommand() *cobra.Command {
	c := listing[client.NodesAnswer]{
		use: "nodes", short: "List the members of the cluster", list: client.ListNodes,
		get: func(ctx context.Context, c *client.Client) (client.NodesAnswer, error) {
			nodes, err := c.Nodes(ctx)
			return client.NodesAnswer{API: client.Version, Nodes: nodes}, err
		},
		print: printNodes,
	}.command(a)
	c.AddCommand(a.nodesRemoveCommand())
	return c
}

func printNodes(p *output.Page, answer client.NodesAnswer) {
	t := output.Table{Header: []string{"NAME", "ID", output.StateColumn, "PATH", "ENDPOINT", "RTT", "SKEW", "VERSION", "HEARD"}}
	// Only with losses: the other columns need the width of 80.
	lossy := slices.ContainsFunc(answer.Nodes, func(n client.Node) bool { return n.Lost != client.Loss{} })
	if lossy {
		t.Header = append(t.Header, "LOST")
	}
	for _, n := range answer.Nodes {
		skew, heard := "-", "-"
		if n.Skew != nil {
			skew = output.SignedSkew(time.Duration(*n.Skew))
		}
		if n.Heard != nil {
			heard = output.Since(time.Duration(*n.Heard))
		}
		path := output.Dash(n.Path)
		if n.Self {
			path = "self"
		}
		row := []string{n.Name, n.ID.Short(), string(n.State), path, output.Dash(n.Endpoint), rtt(n.RTT), skew, output.Dash(n.Version), heard}
		if lossy {
			row = append(row, lost(n.Lost))
		}
		t.Add(row...)
	}
	t.Write(p)
}

// lost writes the worse of both directions.
func lost(l client.Loss) string {
	if percent := max(l.To, l.From); percent > 0 {
		return fmt.Sprintf("%d%%", percent)
	}
	return "-"
}
