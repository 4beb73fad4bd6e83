package main

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/interview"
)

// withQuestion makes the publish command c ask for its arguments, if a person has run it without any.
func withQuestion(a *app, c *cobra.Command) *cobra.Command {
	checkArgs, publish := c.Args, c.RunE
	c.Args = func(c *cobra.Command, args []string) error {
		if len(args) == 0 && len(givenFlags(c)) == 0 && a.streams().IsInteractive() {
			return nil
		}
		return checkArgs(c, args)
	}

	c.RunE = func(c *cobra.Command, args []string) error {
		if len(args) > 0 {
			return publish(c, args)
		}
		status, err := a.client().StatusAnswer(c.Context())
		switch {
		case err != nil:
			return err
		case len(interview.Unpublished(status)) == 0:
			a.note("this host has no unpublished adapter; \"serialspan ports\" lists its serial ports")
		default:
			if err := askAndPublish(c.Context(), a, status); !errors.Is(err, interview.ErrDeclined) {
				return err
			}
		}
		return checkArgs(c, args)
	}
	return c
}

// askAndPublish asks for an adapter, and runs the command that the questions have printed.
func askAndPublish(ctx context.Context, a *app, status client.StatusAnswer) error {
	args, err := interview.Ask(ctx, a.streams(), a.client(), status)
	if err != nil {
		return err
	}
	c := a.publishCommand()
	c.SetContext(ctx)
	if err := c.ParseFlags(args); err != nil {
		return err
	}
	return c.RunE(c, c.Flags().Args())
}

// offerToPublish asks about the new adapters of a host that init or join has set up. That has succeeded, so an error
// is only a note.
func offerToPublish(ctx context.Context, a *app) {
	for a.streams().IsInteractive() {
		status, err := a.client().StatusAnswer(ctx)
		if err != nil || !interview.HasNewAdapter(status) {
			return
		}
		if err := askAndPublish(ctx, a, status); err != nil {
			a.note("%v; to publish an adapter later, run \"serialspan publish\"", err)
			return
		}
	}
}
