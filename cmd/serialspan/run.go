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
		Short: "Run a program with parity, modem line and break support, without root",
		Long: "run opens a device, creates a PTY for it and starts the program. It intercepts the program's ioctls on that PTY, so " +
			"that parity, data bits, modem lines and breaks reach the device:\n\n" +
			"  serialspan run boiler -- mbpoll -m rtu -a 1 -r 100 {}\n\n" +
			"The PTY's path replaces {} in the arguments, and $" + run.PortVariable + " is set to it. With several devices, use {NAME}. " +
			"For a literal {} or {NAME}, use {{}} or {{NAME}}.\n\n" +
			"By default, run takes the device from its current user. It fails instead if a printer is at work or the device's rule has busy: refuse, " +
			"and after 3 s with busy: wait. With --wait, it never takes the device, and waits for as long as the device is in use.\n\n" +
			"Signals, the terminal and the exit code are passed through. If the program starts a daemon, run waits for it to exit. " +
			"run requires Linux 5.5 or later. It is not a security boundary, and setuid has no effect under it.",
	}

	links := c.Flags().StringArray("link", nil, "create the link to the PTY at `PATH`; with several devices, use NAME=PATH")
	var mode client.FileMode
	c.Flags().TextVar(&mode, "mode", mode, "permissions of the PTY in `octal` (default: 0660 if it has a group, otherwise 0600)")
	group := c.Flags().String("group", "", "group that owns the PTY, by `name` or number (default for root: the serial port group, such as dialout)")
	force := c.Flags().Bool("take", false, "take the device from its current user, regardless of its busy policy")
	waits := c.Flags().Bool("wait", false, waitUsage)
	hangup := c.Flags().String("hangup", "",
		"`when` to hang up the program: auto (when it has lost something that it will not ask for again; default), "+
			"outage (after the hold time; always with --wait) or never (not with --wait)")
	completeFlag(c, "hangup", "auto", "outage", "never")
	within := c.Flags().Duration("answer-within", 0,
		"drop Modbus responses that take longer than this `time`; "+
			"set it just below the program's timeout (default: 900ms for RTU without a PTY, otherwise depends on the bus)")

	c.RunE = func(c *cobra.Command, args []string) error {
		if *force && *waits {
			return wrongUsage(takeAndWait)
		}

		dash := max(c.ArgsLenAtDash(), 0)
		command, err := run.NewCommand(args[:dash], *links, args[dash:], takeOf(*force))
		if err == nil {
			err = command.SetAccess(mode, *group)
		}
		if err != nil {
			return err
		}
		for i := range command.Devices {
			command.Devices[i].AnswerWithin = *within
			command.Devices[i].Wait = *waits
			command.Devices[i].Hangup = client.Hangup(*hangup)
		}

		governing, stop := context.WithCancel(context.Background())
		defer stop()
		go governor.Run(governing, nil)

		agent := a.client()
		return withClusterFault(c.Context(), agent, run.Run(c.Context(), agent, command, run.Notes(a.note)))
	}

	return a.complete(c, deviceNames)
}
