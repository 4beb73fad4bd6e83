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
		Long: "join adds this host to a cluster. It takes the invitation token that \"serialspan invite\" printed on a " +
			"host of the cluster, or asks for it.\n\n" +
			"Add --via HOST[:PORT] if the inviting host is a cloud server, behind a port forward, or on a VPN. join uses " +
			"that address instead of those in the token, and stores it in cluster.join.\n\n" +
			"With HOST, the address of any member, or with the URL of its mesh.websocket, join needs the cluster secret instead. It takes " +
			"that from --secret-file or from $" + setup.SecretVariable + ", or asks for it. If this host is in the " +
			"cluster already, it gets HOST as one more address to join through.\n\n" +
			"A host that is alone in a cluster of its own, as after \"serialspan init\", leaves that one. If its cluster has " +
			"other members, join asks first. It restarts a running agent. If join ends with an error, the same token " +
			"works again on this host.",
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	config := a.setupFlags(c)
	var join setup.JoinConfig
	c.Flags().StringVar(&join.SecretFrom, "secret-file", "", "`file` that holds the cluster secret, mode 0600")
	c.Flags().StringVar(&join.Via, "via", "", "`address` of the inviting host: HOST[:PORT], or the URL of its WebSocket")
	c.Flags().BoolVar(&join.Leave, "leave", false, "leave this host's present cluster without asking")
	c.RunE = func(c *cobra.Command, args []string) error {
		join.Config, join.Named = *config, c.Flags().Changed("name")
		return setup.Join(c.Context(), strings.Join(args, " "), join)
	}
	return c
}
