package main

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/cluster"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
	"github.com/serialspan/serialspan/configs/profiles"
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

// completeFlag sets up shell completion for a flag that has a fixed set of values.
func completeFlag(c *cobra.Command, name string, values ...string) {
	_ = c.RegisterFlagCompletionFunc(name, cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp))
}

// profileNames suggests the built-in profiles, and "none".
func profileNames(*cobra.Command, []string, string) ([]cobra.Completion, cobra.ShellCompDirective) {
	all := []cobra.Completion{profile.ProfileNone}
	known, _ := profiles.Embedded()
	for _, p := range known {
		all = append(all, suggest(p.Name, p.Title))
	}
	return all, cobra.ShellCompDirectiveNoFileComp
}

// completeSignal sets up shell completion for "signal": a device, and then its actions.
func (a *app) completeSignal(c *cobra.Command) *cobra.Command {
	device := a.complete(c, deviceNames).ValidArgsFunction
	c.ValidArgsFunction = func(c *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if len(args) == 0 {
			return device(c, args, typed)
		}

		all := []cobra.Completion{"dtr=on", "dtr=off", "rts=on", "rts=off", "break=250ms"}
		if len(args) == 1 { // a reset cannot be combined with other actions
			all = append(all, a.resetActions(c.Context(), args[0])...)
		} else if strings.HasPrefix(args[1], "reset=") {
			all = nil
		}
		return slices.DeleteFunc(all, func(word string) bool { return !strings.HasPrefix(word, typed) }), cobra.ShellCompDirectiveNoFileComp
	}
	return c
}

// resetActions suggests reset=RECIPE for each reset recipe of a device.
func (a *app) resetActions(ctx context.Context, device string) (all []cobra.Completion) {
	ctx, cancel := context.WithTimeout(ctx, completeTimeout)
	defer cancel()
	found, _ := a.client().Resolve(ctx, device)
	for _, capability := range found.Device.Capabilities {
		if recipe, ok := strings.CutPrefix(capability, session.CapabilityReset); ok {
			all = append(all, "reset="+naming.Printable(recipe))
		}
	}
	return all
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
