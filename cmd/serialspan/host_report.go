package main

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/registry/naming"
)

// withHost adds the optional argument HOST to a listing command. With HOST, the command shows that member's
// report instead of this host's state.
func (a *app) withHost(c *cobra.Command, show func(*output.Page, client.HostReport)) *cobra.Command {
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
		// The agent checks the user's permission before the name, so Refused can also hide an unknown name.
		mayBeDevice := errors.Is(err, client.NotFound) || errors.Is(err, client.Refused)
		if mayBeDevice && namesOnlyDevice(c.Context(), a.client(), args[0]) {
			return wrongUsage("%s %q: that is a device, not a host; to see what happened to it: serialspan events %s",
				c.Name(), args[0], naming.ShellWord(args[0]))
		}
		if err != nil {
			return err
		}

		asJSON, _ := c.Flags().GetBool("json")
		return printAnswer(a, asJSON, report, show)
	}

	return a.complete(c, nodeNames)
}

// namesOnlyDevice reports whether word, as NAME or NAME@NODE, names a device but no member.
func namesOnlyDevice(ctx context.Context, agent *client.Client, word string) bool {
	status, _ := agent.StatusAnswer(ctx) // on error, the status lists no devices
	name, _, _ := strings.Cut(word, "@")
	return slices.ContainsFunc(status.Devices, func(d client.Device) bool { return d.Name == name }) &&
		!slices.ContainsFunc(status.Nodes, func(n client.Node) bool { return n.Name == word })
}
