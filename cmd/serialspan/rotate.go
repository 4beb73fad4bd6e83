package main

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/registry/naming"
)

// rotatePoll is how often the agent is asked for the progress.
const rotatePoll = 200 * time.Millisecond

func (a *app) secretRotateCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "rotate",
		Short: "Replace the key of the cluster secret on all members",
		Long: "rotate makes a new key for the cluster secret. The members hand it on to each other, and use it as soon " +
			"as all have it that can be reached. Sessions continue. A member that was away gets the key when it is " +
			"back, unless it missed more than two rotations. If you end this command or restart the agent, the " +
			"rotation continues.\n\n" +
			"Without cluster.admins, rotate refuses while a member has not removed a host that you have removed here.",
		Args: cobra.NoArgs,
	}
	asJSON := jsonFlag(c)
	var request client.RotateRequest
	c.Flags().BoolVar(&request.DropOld, "drop-old", false, "refuse older keys at once; then copy the new secret to members that are away now")
	c.Flags().BoolVar(&request.Force, "force", false, "also if a member could give the new secret to a removed host")
	c.RunE = func(c *cobra.Command, _ []string) error {
		agent := a.client()
		number, err := agent.RotateSecret(c.Context(), request)
		if err != nil {
			return err
		}
		if !*asJSON {
			fmt.Fprintf(a.out, "the members get key %d\n", number)
		}
		key, err := a.followRotation(c.Context(), agent, number, *asJSON)
		switch {
		case c.Context().Err() != nil:
			a.note("the agent continues the rotation; \"serialspan status\" shows how far it is")
			return nil
		case err != nil:
			return err
		case *asJSON:
			return a.printJSON(client.KeyAnswer{API: client.Version, Key: key})
		}
		a.printRotated(key)
		return nil
	}
	return c
}

// followRotation prints which members got the new secret, until the rotation has ended.
func (a *app) followRotation(ctx context.Context, agent *client.Client, number uint32, quiet bool) (client.Key, error) {
	poll := time.NewTicker(rotatePoll)
	defer poll.Stop()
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
		select {
		case <-ctx.Done():
			return client.Key{}, ctx.Err()
		case <-poll.C:
		}
	}
}

func (a *app) printRotated(key client.Key) {
	r := key.Rotation
	for _, m := range r.Missing {
		fmt.Fprintf(a.out, "%s does not have it: %s\n", naming.Printable(m.Node), naming.Printable(m.Why))
	}
	if r.Phase == "overtaken" {
		fmt.Fprintf(a.out, "another member rotated at the same time, and its key is valid: key %d is in use\n", key.Number)
		return
	}
	fmt.Fprintf(a.out, "key %d is in use on %d members; a member that was away can join with key %d or a newer one\n", key.Number, len(r.Has)+1, max(key.Oldest, 1)) // keys count from 1
}
