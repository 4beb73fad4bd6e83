package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/terminal"
	"github.com/serialspan/serialspan/registry/naming"
)

func (a *app) nodesRemoveCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "remove NODE",
		Short: "Remove a host from the cluster, for good",
		Long: "remove takes a host out of the cluster at once: its sessions end, and it cannot join again. You cannot " +
			"undo this. To come back, the host needs a new identity. Another member obeys if its own configuration " +
			"lists this host in cluster.admins. Unless you use admission: allowlist, rotate the secret too.",
		Args: oneArg("the name, alias or NodeID of a host"),
	}
	asJSON := jsonFlag(c)
	yes := c.Flags().Bool("yes", false, "do not ask; for scripts")
	c.RunE = func(c *cobra.Command, args []string) error {
		if !*yes {
			if !terminal.Is(a.in) {
				return wrongUsage("remove %q: you cannot undo this; add --yes if you are sure", args[0])
			}
			who, err := a.nodeText(c.Context(), args[0])
			if err != nil {
				return err
			}
			sure, err := a.streams().Confirm(c.Context(), "remove "+who+" from the cluster, for good? [y/N] ", false)
			if !sure || err != nil {
				return err
			}
		}
		removal, err := a.client().RemoveNode(c.Context(), args[0])
		if err != nil {
			return err
		}
		if *asJSON {
			return a.printJSON(client.RemovalAnswer{API: client.Version, Removal: removal})
		}
		fmt.Fprintf(a.out, "removed %s (%s)\n", naming.Printable(cmp.Or(removal.Node, removal.ID.Short())), removal.ID)
		if removal.Everywhere {
			fmt.Fprintln(a.out, "all members that list this host in cluster.admins remove it too")
		}
		for _, note := range removal.Notes {
			a.note("%s", note)
		}
		return nil
	}
	return a.complete(c, nodeNames)
}

// nodeText names a node and its devices for the question whether to remove it.
func (a *app) nodeText(ctx context.Context, name string) (string, error) {
	seen, err := a.client().StatusAnswer(ctx)
	if err != nil {
		return "", err
	}
	i := slices.IndexFunc(seen.Nodes, func(n client.Node) bool { return n.Name == name || n.ID.String() == name })
	if i < 0 {
		return strconv.Quote(name), nil // the agent may know it by an alias
	}
	var devices []string
	for _, d := range seen.Devices {
		if d.NodeID == seen.Nodes[i].ID {
			devices = append(devices, d.Name)
		}
	}
	text := fmt.Sprintf("%s (%s)", seen.Nodes[i].Name, seen.Nodes[i].ID.Short())
	if len(devices) > 0 {
		text += " with its " + output.Few(devices)
	}
	return text, nil
}
