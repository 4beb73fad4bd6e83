package main

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/setup"
)

func (a *app) joinCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "join [TOKEN | HOST[:PORT] | URL]",
		Short: "Add this host to an existing cluster",
		Long: "join adds this host to a cluster. Run \"serialspan invite\" on an existing member, then pass the invitation token as " +
			"an argument or paste it when prompted.\n\n" +
			"Add --via HOST[:PORT] if the inviting host is a cloud server, behind a port forward, or on a VPN. join uses that " +
			"address instead of those in the token, and stores it in cluster.join.\n\n" +
			"To join with the cluster secret instead, pass any member's address (HOST) or its mesh.websocket URL. join reads the " +
			"secret from --secret-file or $" + setup.SecretVariable + ", or prompts for it. If this host is already in the cluster, " +
			"HOST is added to its join addresses.\n\n" +
			"If this host can reach no member, as on a cloud server, pass only --secret-file. Then run \"serialspan join HOST\" on a " +
			"member, with this host's address.\n\n" +
			"A host that reaches no member also stores a newer secret of its own cluster, and restarts its agent. A host in " +
			"cluster.admins does not take that secret from an invitation, so use --secret-file there.\n\n" +
			"If this host is in a different cluster, it leaves that cluster, asking first if there are other members. A running " +
			"agent is restarted. If join fails, you can retry on this host with the same token.",
		ValidArgsFunction: cobra.NoFileCompletions,
	}

	config := a.setupFlags(c)
	var join setup.JoinConfig
	c.Flags().StringVar(&join.SecretFrom, "secret-file", "", "`file` containing the cluster secret (mode 0600)")
	c.Flags().StringVar(&join.Via, "via", "", "`address` of the inviting host: HOST[:PORT] or its WebSocket URL")
	c.Flags().BoolVar(&join.Leave, "leave", false, "leave the current cluster without asking")

	c.RunE = func(c *cobra.Command, args []string) error {
		join.Config = *config
		join.HasTarget = len(args) > 0
		join.Named = c.Flags().Changed("name")
		return setup.Join(c.Context(), strings.Join(args, " "), join)
	}

	return c
}
