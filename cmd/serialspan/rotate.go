package main

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
	"github.com/serialspan/serialspan/registry/naming"
)

// rotatePoll is how often the agent is asked for the progress.
const rotatePoll = 200 * time.Millisecond

func (a *app) secretRotateCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "rotate",
		Short: "Rotate the cluster secret on all members",
		Long: "rotate generates a new key for the cluster secret. Members pass it on to each other and switch to it once every " +
			"reachable member has it. Sessions are not interrupted. An offline member receives the key when it returns, unless it " +
			"has missed more than two rotations. The rotation continues even if you interrupt this command or restart the " +
			"agent.\n\n" +
			"Without cluster.admins, rotate refuses to start if a host you removed here has not been removed on the other members.",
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
		key, err := a.followRotation(c.Context(), agent, number, *asJSON)
		switch {
		case c.Context().Err() != nil:
			a.note("the rotation continues in the background; \"serialspan status\" shows its progress")
			return nil
		case err != nil:
			return err
		}
		defer a.note("update any copies of the secret, such as in a vault or a worker's environment; \"serialspan secret show\" prints the new one")
		if *asJSON {
			return a.printJSON(client.KeyAnswer{API: client.Version, Key: key})
		}
		a.printRotated(key)
		return nil
	}
	return c
}

// followRotation prints which members got the new secret, until the rotation has ended.
func (a *app) followRotation(ctx context.Context, agent *client.Client, number uint32, quiet bool) (client.Key, error) {
	poll := time.Tick(rotatePoll)
	said := map[string]bool{}
	for {
		status, err := agent.Status(ctx)
		if err != nil {
			return client.Key{}, err
		}
		if status.Key == nil || status.Key.Rotation == nil || status.Key.Rotation.Number != number {
			return client.Key{}, client.Errorf(client.Stopping, "\"serialspan status\" shows the key in use", "follow rotation: the agent was restarted, or another rotation began")
		}
		r := status.Key.Rotation
		for _, node := range r.Has {
			if !said[node] && !quiet {
				fmt.Fprintf(a.out, "%s has it\n", naming.Printable(node))
			}
			said[node] = true
		}
		if r.Phase == "done" || r.Phase == "overtaken" {
			return *status.Key, nil
		}
		if !chans.Wait(ctx, poll) {
			return client.Key{}, ctx.Err()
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
	fmt.Fprintf(a.out, "key %d is in use on %d members; offline members can rejoin with key %d or newer\n", key.Number, len(r.Has)+1, max(key.Oldest, 1)) // keys count from 1
}
