package main

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry/naming"
)

// rotatePoll is the interval at which the command polls the agent for the rotation's progress.
const rotatePoll = 200 * time.Millisecond

func (a *app) secretRotateCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "rotate",
		Short: "Rotate the cluster secret on all members",
		Long: "rotate generates a new key for the cluster secret. Members pass it on to each other and switch to it once every " +
			"reachable member has it. Sessions are not interrupted. An offline member can rejoin if it has missed at most " +
			"eight rotations, and reaches a member that still knows it. The rotation continues even if you interrupt this command or restart the " +
			"agent.\n\n" +
			"Without cluster.admins, rotate refuses to start if a host you removed here has not been removed on the other members. " +
			"With it, rotate names the members that ignore a removal, and refuses to start if one of them could pass the new secret on.",
		Args: cobra.NoArgs,
	}

	asJSON := jsonFlag(c)
	var request client.RotateRequest
	c.Flags().BoolVar(&request.DropOld, "drop-old", false, "reject older keys immediately; you must then copy the new secret to members that are offline")
	c.Flags().BoolVar(&request.Force, "force", false, "rotate even if a member could pass the new secret to a removed host")

	c.RunE = func(c *cobra.Command, _ []string) error {
		agent := a.client()
		number, err := agent.RotateSecret(c.Context(), request)
		if err != nil {
			return err
		}
		if !*asJSON {
			fmt.Fprintf(a.out, "distributing key %d to the members\n", number)
		}

		status, err := a.followRotation(c.Context(), agent, number, *asJSON)
		switch {
		case c.Context().Err() != nil:
			a.note("the rotation continues in the background; \"serialspan status\" shows its progress")
			return nil
		case err != nil:
			return err
		}

		defer a.noteAfterRotation(status)
		if *asJSON {
			return a.printJSON(client.KeyAnswer{API: client.Version, Key: *status.Key})
		}
		a.printRotated(*status.Key)
		return nil
	}

	return c
}

// noteAfterRotation prints what is left for the operator to do.
func (a *app) noteAfterRotation(status client.Status) {
	for _, p := range status.ProblemDetails {
		if p.Code == problem.RemovalIncomplete {
			a.note("%s; %s", naming.Printable(p.Cause), naming.Printable(p.Next))
		}
	}
	a.note("update any copies of the secret, such as in a vault or a worker's environment; \"serialspan secret show\" prints the new one")
	a.note("renew your backups of the state directory and the secret file, especially a hub's; an older backup trusts the old secret")
}

// followRotation waits for the rotation to end, and prints each member that receives the new secret unless
// quiet is set. It returns the final status, in which Key.Rotation is not nil.
func (a *app) followRotation(ctx context.Context, agent *client.Client, number uint32, quiet bool) (client.Status, error) {
	poll := time.Tick(rotatePoll)
	printed := map[string]bool{}
	for {
		status, err := agent.Status(ctx)
		if err != nil {
			return client.Status{}, err
		}
		if status.Key == nil || status.Key.Rotation == nil || status.Key.Rotation.Number != number {
			return client.Status{}, client.Errorf(client.Stopping, "\"serialspan status\" shows the key in use", "follow rotation: the agent was restarted, or another rotation began")
		}

		r := status.Key.Rotation
		for _, node := range r.Has {
			if !printed[node] && !quiet {
				fmt.Fprintf(a.out, "%s has it\n", naming.Printable(node))
			}
			printed[node] = true
		}

		if r.Phase == "done" || r.Phase == "overtaken" {
			return status, nil
		}
		if !chans.Wait(ctx, poll) {
			return client.Status{}, ctx.Err()
		}
	}
}

func (a *app) printRotated(key client.Key) {
	r := key.Rotation
	for _, m := range r.Missing {
		fmt.Fprintf(a.out, "%s does not have it: %s\n", naming.Printable(m.Node), naming.Printable(m.Why))
	}
	if r.Phase == "overtaken" {
		fmt.Fprintf(a.out, "another member rotated at the same time and its key took precedence: key %d is in use\n", key.Number)
		return
	}
	fmt.Fprintf(a.out, "key %d is in use on %d members; offline members need key %d or newer to rejoin\n", key.Number, len(r.Has)+1, max(key.Oldest, 1)) // keys count from 1
}
