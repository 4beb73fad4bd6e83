package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
	"github.com/serialspan/serialspan/registry/naming"
)

func (a *app) acceptCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "accept NAME[@NODE]",
		Short: "Use another stick for a name that this host knows",
		Long: "accept lets this host use another stick for a name.\n\n" +
			"A host remembers which stick it opened by a name, and on which owner. If the owner gives the name to " +
			"another stick, or the stick moves to another owner, the host uses the name as before. If both are new, " +
			"it could be any device. Then the host waits until you run accept.\n\n" +
			"With --board, accept says that this host's disk was moved into a replacement board. Until then, the " +
			"host publishes only the sticks that it knows by a unique serial number. After you have restored a backup on " +
			"another or an unknown board, the host has a new identity. Then accept --board takes that of the backup back, " +
			"and restarts the agent.",
	}
	board := c.Flags().Bool("board", false, "accept the board that this host runs on; without a NAME")
	c.Args = func(c *cobra.Command, args []string) error {
		if *board {
			return cobra.NoArgs(c, args)
		}
		return oneArg("NAME, NAME@NODE or LABEL=VALUE,...")(c, args)
	}
	asJSON := jsonFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		if *board {
			return a.acceptBoard(c.Context(), *asJSON)
		}
		resolution, err := a.client().Accept(c.Context(), args[0])
		if err != nil {
			return err
		}
		if *asJSON {
			return a.printJSON(client.ResolveAnswer{API: client.Version, Resolution: resolution})
		}
		fmt.Fprintf(a.out, "accepted %s\n", naming.Printable(view.StickText(resolution.Device)))
		return nil
	}
	return a.complete(c, deviceNames)
}

func (a *app) acceptBoard(ctx context.Context, asJSON bool) error {
	agent := a.client()
	answer, err := agent.AcceptBoard(ctx)
	var now client.Status
	if err == nil && !answer.StoodIn.IsZero() {
		now, err = restartAsAnother(ctx, agent, answer.StoodIn)
	}
	switch {
	case err != nil:
		return err
	case asJSON:
		return a.printJSON(answer)
	case !answer.StoodIn.IsZero():
		fmt.Fprintf(a.out, "this host is the member %s (%s) again\n", naming.Printable(now.Node), now.ID)
		a.note("remove the member that stood in for it: serialspan nodes remove %s", answer.StoodIn)
	case answer.Changed:
		fmt.Fprintln(a.out, "accepted this board; all devices are published again")
	default:
		fmt.Fprintln(a.out, "nothing to accept: no other board is recorded")
	}
	return nil
}
