package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/service"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
)

func (a *app) statusCommand() *cobra.Command {
	var verbose *bool
	c := listing[client.StatusAnswer]{
		use: "status", short: "Show hosts, their devices, who is using them, and any problems", list: client.ListStatus,
		get: func(ctx context.Context, c *client.Client) (client.StatusAnswer, error) {
			s, err := c.StatusAnswer(ctx)
			s.Notes = append(s.Notes, service.OutdatedNotes(c.Socket(), s.Version, version())...)
			return s, err
		},
		print: func(p *output.Page, s client.StatusAnswer) {
			if *verbose {
				view.Agent(p, s.Status)
				fmt.Fprintln(&p.Out)
			}
			view.Status(p, s)
		},
	}.command(a)
	c.Long = "status shows the hosts, their devices and who is using them, followed by this host's problems and notes."
	verbose = c.Flags().BoolP("verbose", "v", false, "also show IDs, addresses, counters and the state of the cluster secret")
	return a.withHost(c, view.HostStatus)
}
