package main

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/cluster"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
	"github.com/serialspan/serialspan/registry/naming"
)

// completeTimeout limits how long the user waits for suggestions after pressing Tab.
const completeTimeout = time.Second

// completer returns the shell completions for an argument, each with a description.
type completer func(ctx context.Context, c *client.Client, typed string) ([]cobra.Completion, error)

// complete sets up shell completion for the first argument of c. The suggestions come from the running agent,
// so there are none without an agent.
func (a *app) complete(c *cobra.Command, words completer) *cobra.Command {
	c.ValidArgsFunction = func(c *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		ctx, cancel := context.WithTimeout(c.Context(), completeTimeout)
		defer cancel()
		all, err := words(ctx, a.client(), typed)
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		fit := slices.DeleteFunc(all, func(word string) bool { return !strings.HasPrefix(word, typed) })
		return fit, cobra.ShellCompDirectiveNoFileComp
	}
	return c
}

// suggest returns a completion. It escapes word and description, because both can come from other hosts.
func suggest(word, description string) cobra.Completion {
	return cobra.CompletionWithDesc(naming.Printable(word), naming.Printable(description))
}

// deviceNames suggests NAME. It suggests NAME@NODE if the user has typed an @, or if several
// devices have the name.
func deviceNames(ctx context.Context, c *client.Client, typed string) ([]cobra.Completion, error) {
	devices, err := c.Devices(ctx)
	var all []cobra.Completion
	for _, d := range devices {
		name := d.Name
		if d.Conflict || strings.Contains(typed, "@") {
			name = view.AtNode(d, devices)
		}
		all = append(all, suggest(name, strings.TrimSpace(d.Kind+" on "+d.Node+", "+d.State.String())))
	}
	return all, err
}

// serialPorts suggests this host's serial ports and the names of its devices.
func serialPorts(ctx context.Context, c *client.Client, _ string) ([]cobra.Completion, error) {
	ports, err := c.Ports(ctx)
	var all []cobra.Completion
	for _, p := range ports {
		if p.Device != "" {
			all = append(all, suggest(p.Device, view.ProductOf(p)))
		}
		if p.Skip == "" && !p.IsUnplugged {
			all = append(all, suggest(p.ShortPath(), view.ProductOf(p)), suggest(p.Path, view.ProductOf(p)))
		}
	}
	return all, err
}

// nodeNames suggests the names of the members. If a name does not identify its member, it suggests the short
// NodeID instead.
func nodeNames(ctx context.Context, c *client.Client, _ string) ([]cobra.Completion, error) {
	nodes, err := c.Nodes(ctx)
	var all []cobra.Completion
	for _, n := range nodes {
		word, other := n.Name, n.ID.Short()
		if found, _ := (cluster.Finder{Nodes: nodes}).Exactly(n.Name); found.ID != n.ID {
			word, other = other, word
		}
		all = append(all, suggest(word, other+", "+string(n.State)))
	}
	return all, err
}

// attachmentPlaces suggests paths and addresses for "detach".
func attachmentPlaces(ctx context.Context, c *client.Client, _ string) ([]cobra.Completion, error) {
	attachments, err := c.Attachments(ctx)
	var all []cobra.Completion
	for _, x := range attachments {
		all = append(all, suggest(x.Where, x.Device))
	}
	return all, err
}
