package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/registry/naming"
)

func (a *app) replugCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "replug NAME[@NODE]",
		Short: "Restart a USB stick as if you had unplugged and reconnected it",
		Long: "replug restarts a stick that has stopped responding. If the USB hub supports per-port power switching, the stick is " +
			"powered off for two seconds. Otherwise, the operating system removes the stick and detects it again. For a gateway, " +
			"replug only reconnects. Applications keep the device open. Anyone allowed to open the device can replug it.",
		Args: oneArg("NAME or NAME@NODE"),
	}

	c.RunE = func(c *cobra.Command, args []string) error {
		note, err := a.client().Replug(c.Context(), args[0])
		if err != nil {
			return err
		}

		fmt.Fprintf(a.out, "replugged %s\n", naming.Printable(args[0]))
		if note != "" {
			a.note("%s", note)
		}
		return nil
	}

	return a.complete(c, deviceNames)
}
