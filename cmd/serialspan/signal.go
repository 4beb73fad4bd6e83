package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/registry/naming"
)

func (a *app) signalCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "signal NAME[@NODE] (dtr=on|off | rts=on|off | break=TIME)… | reset=RECIPE",
		Short: "Set a device's modem lines, send a break, or reset it",
		Long: "signal sets DTR and RTS and sends breaks, in the order given. Adjacent dtr and rts arguments take effect " +
			"simultaneously. reset=RECIPE runs a reset recipe from the device's profile; \"serialspan resolve NAME\" lists the " +
			"recipes. The sequence runs on the device's host, so the network does not affect its timing. Applications keep the " +
			"device open.",
		Args: func(c *cobra.Command, args []string) error {
			if len(args) < 2 {
				return wrongUsage("signal: expected a device and an action, such as dtr=off or reset=RECIPE")
			}
			return nil
		},
	}

	c.RunE = func(c *cobra.Command, args []string) error {
		if err := a.client().Signal(c.Context(), client.SignalRequest{Device: args[0], Words: args[1:]}); err != nil {
			return err
		}
		fmt.Fprintf(a.out, "signalled %s: %s\n", naming.Printable(args[0]), naming.Printable(strings.Join(args[1:], " ")))
		return nil
	}

	return a.completeSignal(c)
}
