package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/poll"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/setup"
	"github.com/serialspan/serialspan/registry/naming"
)

func (a *app) separateCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "separate",
		Short: "Make a host with a cloned disk a member of its own",
		Long: "separate is for a host whose disk is a copy of another's, so that both have one identity. Run it on " +
			"the copy. The copy gets a new identity and a new name, and stays in the cluster. It forgets the names of " +
			"the original's sticks, and keeps its rules and attachments. Its agent restarts.",
		Args: cobra.NoArgs,
	}
	asJSON := jsonFlag(c)
	var request client.SeparateRequest
	c.Flags().StringVar(&request.Name, "name", "", "`name` of the new member (default: the old one with a number)")
	c.Flags().BoolVar(&request.Force, "force", false, "also if nothing shows that this host is a copy")
	c.RunE = func(c *cobra.Command, _ []string) error {
		agent := a.client()
		before, err := agent.Status(c.Context())
		if err != nil {
			return err
		}
		done, err := agent.Separate(c.Context(), request)
		if err != nil {
			return err
		}
		if err := setup.RestartAgent(c.Context(), agent); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(c.Context(), setup.StartTimeout)
		defer cancel()
		var now client.Status
		if err := poll.Until(ctx, "the agent has started again", func() bool {
			now, err = agent.Status(ctx)
			return err == nil && now.ID != before.ID
		}); err != nil {
			return fmt.Errorf("%w; start it, and it is a new member", err)
		}
		if done.Node = now.Node; *asJSON {
			return a.printJSON(done)
		}
		fmt.Fprintf(a.out, "this host is a member of its own now: %s (%s)\n", naming.Printable(now.Node), now.ID)
		for _, note := range done.Notes {
			a.note("%s", note)
		}
		return nil
	}
	return c
}
