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
		Short: "Accept a different stick or weaker settings under a known name",
		Long: "accept lets this host use a different stick under a name it already knows.\n\n" +
			"For each name it opens, a host remembers the stick and the host that owns it. If only one of the two changes, the " +
			"name keeps working. If both change, it could be an unrelated device, so the host waits until you run accept.\n\n" +
			"If \"serialspan status\" reports that a name's protection has become weaker, accept keeps the new settings and ends " +
			"that problem on this host. It names each weaker setting that it finds or accepts, and says how to restore it.\n\n" +
			"Use --board to confirm that you moved this host's disk to replacement hardware. Until you do, the host publishes only " +
			"the sticks it recognises by a unique serial number. Restoring a backup on different or unknown hardware gives the " +
			"host a new identity. In that case, accept --board restores the identity from the backup and restarts the agent.",
	}

	board := c.Flags().Bool("board", false, "accept the hardware this host is running on; takes no NAME")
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
		for _, note := range resolution.Notes {
			a.note("%s", naming.Printable(note))
		}
		return nil
	}

	return a.complete(c, deviceNames)
}

func (a *app) acceptBoard(ctx context.Context, asJSON bool) error {
	agent := a.client()
	answer, err := agent.AcceptBoard(ctx)
	var now client.Status
	if err == nil && !answer.StoodIn.IsZero() {
		now, err = restartWithNewIdentity(ctx, agent, answer.StoodIn)
	}

	switch {
	case err != nil:
		return err
	case asJSON:
		return a.printJSON(answer)
	case !answer.StoodIn.IsZero():
		fmt.Fprintf(a.out, "this host is the member %s (%s) again\n", naming.Printable(now.Node), now.ID)
		a.note("remove the temporary member: serialspan nodes remove %s --keep-secret", answer.StoodIn)
	case answer.Changed:
		fmt.Fprintln(a.out, "accepted this board; all devices are published again")
	default:
		fmt.Fprintln(a.out, "nothing to accept: no hardware change was detected")
	}
	return nil
}
