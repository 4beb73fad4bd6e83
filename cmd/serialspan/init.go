package main

import (
	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/setup"
	"github.com/serialspan/serialspan/configs"
)

func (a *app) initCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "init",
		Short: "Make a new cluster, with this host as its first member",
		Long: "init writes the configuration of this host, and the secret that all hosts of the cluster share. Run " +
			"it on a host that all others can reach. If they are in different networks, that is one with a public " +
			"address. After that, \"serialspan invite\" lets the other hosts in.",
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
	s := &setup.Config{Streams: a.streams()}
	c.Flags().StringVar(&s.Dir, "dir", configs.DefaultDir(), "`directory` for the configuration")
	c.Flags().StringVar(&s.Name, "name", configs.Default().Node.Name, "name of this host")
	c.Flags().BoolVar(&s.Start, "start", false, "start the service without asking")
	return s
}
