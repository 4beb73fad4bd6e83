package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/setup"
	"github.com/serialspan/serialspan/configs"
)

func (a *app) initCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "init",
		Short: "Create a cluster with this host as its first member",
		Long: "init creates this host's configuration and the secret shared by all hosts in the cluster. Run it on a host that all " +
			"the others can reach. If they are on different networks, choose a host with a public address. Then add the other " +
			"hosts with \"serialspan invite\".",
		Args: cobra.NoArgs,
	}
	config := a.setupFlags(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		return setup.Init(c.Context(), *config)
	}
	return c
}

// setupFlags adds the flags that "init" and "join" share.
func (a *app) setupFlags(c *cobra.Command) *setup.Config {
	s := &setup.Config{Streams: a.streams(), AskMore: func(ctx context.Context) { offerToPublish(ctx, a) }}
	c.Flags().StringVar(&s.Dir, "dir", configs.DefaultDir(), "`directory` for the configuration")
	c.Flags().StringVar(&s.Name, "name", configs.Default().Node.Name, "name of this host")
	c.Flags().BoolVar(&s.Start, "start", false, "start the service without asking")
	return s
}
