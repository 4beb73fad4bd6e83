package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/registry/naming"
)

func (a *app) replugCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "replug NAME[@NODE]",
		Short: "Restart a USB stick, as if you pulled it out and plugged it in again",
		Long: "replug restarts a stick that no longer answers. If the USB hub can switch the power of a single port, the " +
			"stick is without power for two seconds. If not, the system of its host removes the stick and detects " +
			"it again. A gateway is only dialled again. Applications keep the device open. Everybody who may open the device may replug it.",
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
