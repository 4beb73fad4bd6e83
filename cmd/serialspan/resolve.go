package main

import (
	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
)

func (a *app) resolveCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "resolve NAME[@NODE]",
		Short: "Show which device a name refers to and where it is",
		Args:  oneArg("NAME, NAME@NODE or LABEL=VALUE,..."),
	}
	asJSON := jsonFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		resolution, err := a.client().Resolve(c.Context(), args[0])
		if err != nil {
			return err
		}
		if *asJSON {
			return a.printJSON(client.ResolveAnswer{API: client.Version, Resolution: resolution})
		}
		view.Device(a.out, resolution.Device)
		return nil
	}
	return a.complete(c, deviceNames)
}
