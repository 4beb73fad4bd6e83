package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/run"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/process/governor"
)

func (a *app) runCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "run NAME... -- PROGRAM [ARGS...]",
		Short: "Run a program with parity, modem lines and break; no root",
		Long: "run opens a device, makes a PTY for it and starts the program. It answers the program's ioctls on that PTY, " +
			"so parity, data bits, modem lines and break reach the device:\n\n" +
			"  serialspan run boiler -- mbpoll -m rtu -a 1 -r 100 {}\n\n" +
			"{} in the arguments and $" + run.PortVariable + " are the path of the PTY. With several devices write {NAME}. " +
			"{{}} and {{NAME}} pass those texts on unchanged. " +
			"Signals, the terminal and the exit code pass through, and run stays as long as a daemon that the program has started. " +
			"It needs Linux 5.5. It is no security boundary, and setuid has no effect under it.",
	}
	links := c.Flags().StringArray("link", nil, "make the link to the PTY at `PATH`; with several devices NAME=PATH")
	var mode client.FileMode
	c.Flags().TextVar(&mode, "mode", mode, "permissions of the PTY in `octal` (default: 0660 if it has a group, else 0600)")
	group := c.Flags().String("group", "", "group of the PTY, `name` or number (default for root: the group of serial ports, such as dialout)")
	force := c.Flags().Bool("take", false, "take the device from whoever uses it now")
	within := c.Flags().Duration("answer-within", 0, "for a Modbus bus: drop an answer after this `time`, a little below the program's timeout (default: 900ms for RTU without a PTY, else by the bus)")
	c.RunE = func(c *cobra.Command, args []string) error {
		take, dash := client.TakeNormal, max(c.ArgsLenAtDash(), 0)
		if *force {
			take = client.TakeForce
		}
		command, err := run.NewCommand(args[:dash], *links, args[dash:], take)
		if err == nil {
			err = command.SetAccess(mode, *group)
		}
		if err != nil {
			return err
		}
		for i := range command.Devices {
			command.Devices[i].AnswerWithin = *within
		}
		governing, stop := context.WithCancel(context.Background())
		defer stop()
		go governor.Run(governing, nil)
		return run.Run(c.Context(), a.client(), command, run.Notes(a.note))
	}
	return a.complete(c, deviceNames)
}
