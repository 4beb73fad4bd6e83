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
		Short: "Give a cloned host its own identity",
		Long: "separate fixes two hosts that share an identity because one's disk was cloned from the other. Run it on the copy. The " +
			"copy gets a new identity and name, and stays in the cluster. It forgets the names of the original's sticks, but keeps " +
			"its rules and attachments. The agent is restarted.",
		Args: cobra.NoArgs,
	}

	asJSON := jsonFlag(c)
	var request client.SeparateRequest
	c.Flags().StringVar(&request.Name, "name", "", "`name` of the new member (default: the old name plus a number)")
	c.Flags().BoolVar(&request.Force, "force", false, "proceed even if this host does not appear to be a copy")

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
		now, err := restartWithNewIdentity(c.Context(), agent, before.ID)
		if err != nil {
			return err
		}
		done.Node = now.Node

		if *asJSON {
			return a.printJSON(done)
		}
		fmt.Fprintf(a.out, "this host is now a separate member: %s (%s)\n", naming.Printable(now.Node), now.ID)
		for _, note := range done.Notes {
			a.note("%s", note)
		}
		return nil
	}

	return c
}

// restartWithNewIdentity restarts an agent that has changed its identity, and returns its status afterwards.
func restartWithNewIdentity(ctx context.Context, agent *client.Client, before identity.NodeID) (now client.Status, err error) {
	if err := setup.RestartAgent(ctx, agent); err != nil {
		return now, err
	}
	ctx, cancel := context.WithTimeout(ctx, setup.StartTimeout)
	defer cancel()
	if err := poll.Until(ctx, "the agent has restarted", func() bool {
		now, err = agent.Status(ctx)
		return err == nil && now.ID != before
	}); err != nil {
		return now, fmt.Errorf("%w; start it to complete the identity change", err)
	}
	return now, nil
}
