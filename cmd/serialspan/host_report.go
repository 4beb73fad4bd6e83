package main

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/registry/naming"
)

// withHost gives a listing the optional argument HOST, which shows that member's report instead.
func withHost(a *app, c *cobra.Command, show func(*output.Page, client.HostReport)) *cobra.Command {
	c.Use += " [HOST]"
	c.Long += "\n\nWith HOST, a member's name, alias or NodeID, it asks that member instead. HOST must list this host in its " +
		"cluster.admins, and you must be root or the agent's user."
	c.Args = cobra.MaximumNArgs(1)
	local := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		if len(args) == 0 {
			return local(c, args)
		}
		for _, flag := range []string{"watch", "verbose"} {
			if isOn, _ := c.Flags().GetBool(flag); isOn {
				return wrongUsage("%s %q: --%s works only for this host; omit the flag or the host", c.Name(), args[0], flag)
			}
		}
		report, err := a.client().HostReport(c.Context(), args[0])
		if errors.Is(err, client.NotFound) {
			return fmt.Errorf("%w; if you meant a device: serialspan events %s", err, naming.ShellWord(args[0]))
		}
		if err != nil {
			return err
		}
		if asJSON, _ := c.Flags().GetBool("json"); asJSON {
			return a.printJSON(report)
		}
		page := output.NewPage(a.out)
		show(page, report)
		return page.Write(a.out, a.err)
	}
	return a.complete(c, nodeNames)
}
