package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/poll"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/setup"
	"github.com/serialspan/serialspan/mesh/identity"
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
		now, err := restartAsAnother(c.Context(), agent, before.ID)
		if err != nil {
			return err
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

// restartAsAnother restarts an agent that has changed its identity, and returns its status afterwards.
func restartAsAnother(ctx context.Context, agent *client.Client, before identity.NodeID) (now client.Status, err error) {
	if err := setup.RestartAgent(ctx, agent); err != nil {
		return now, err
	}
	ctx, cancel := context.WithTimeout(ctx, setup.StartTimeout)
	defer cancel()
	if err := poll.Until(ctx, "the agent has started again", func() bool {
		now, err = agent.Status(ctx)
		return err == nil && now.ID != before
	}); err != nil {
		return now, fmt.Errorf("%w; start it, and it has its other identity", err)
	}
	return now, nil
}
