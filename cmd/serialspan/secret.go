package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/cluster"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/setup"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/system"
)

func (a *app) secretCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "secret",
		Short: "Generate, show, identify or rotate the cluster secret",
		Args:  cobra.ArbitraryArgs,
		RunE: func(*cobra.Command, []string) error {
			return wrongUsage("secret: use \"secret new\", \"secret show\", \"secret id\" or \"secret rotate\"")
		},
	}
	c.AddCommand(a.secretNewCommand(), a.secretShowCommand(), a.secretIDCommand(), a.secretRotateCommand())
	return c
}

func (a *app) secretNewCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "new [FILE]",
		Short: "Generate a secret for a new cluster, and print it or write it to a new file",
		Args:  cobra.MaximumNArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			secret, err := identity.NewSecret()
			if err != nil {
				return err
			}
			if len(args) == 1 {
				return identity.WriteSecretFile(args[0], secret)
			}
			_, err = fmt.Fprintln(a.out, secret.Text())
			return err
		},
	}
}

func (a *app) secretShowCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "show",
		Short: "Print the cluster secret",
		Long: "show prints the cluster secret. Use it for containers and Kubernetes, which cannot use an invitation " +
			"token. Only root and the agent's user can read it. Anyone with the secret can join the cluster, so treat it like a password.",
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			config, err := setup.LoadAgentConfig(a.configPath, nil)
			var secret identity.Secret
			if err == nil {
				secret, err = cluster.NewestSecret(config.Cluster.SecretFile, config.Node.StateDir)
			}
			switch {
			case errors.Is(err, fs.ErrPermission) && runtime.GOOS == "windows":
				return client.Errorf(client.Refused, "run it as "+system.Admin, "%v", err)
			case errors.Is(err, fs.ErrPermission):
				return client.Errorf(client.Refused, "run: sudo serialspan secret show", "%v", err)
			case errors.Is(err, fs.ErrNotExist):
				return client.Errorf(client.NotFound, "run it as "+system.Admin+" on a host in the cluster", "%v", err)
			case err != nil:
				return err
			}

			a.warnIfOutdated(c.Context(), config.Cluster.SecretFile, secret)
			_, err = fmt.Fprintln(a.out, secret.Text())
			return err
		},
	}
}

// warnIfOutdated warns if the secret file is older than the latest rotation. shown is the newest secret on
// disk, which the command prints.
func (a *app) warnIfOutdated(ctx context.Context, file string, shown identity.Secret) {
	if key := quickStatus(ctx, a.client()).Key; key != nil && key.Number > shown.KeyNumber {
		a.note("%s is outdated: this is key %d, but the agent uses key %d; run \"serialspan secret show\" on another member",
			file, shown.KeyNumber, key.Number)
	} else if stored, err := identity.ReadSecretFile(file); err == nil && stored != shown {
		a.note("%s is outdated: it has key %d; replace it with the secret shown here, which is key %d", file, stored.KeyNumber, shown.KeyNumber)
	}
}

func (a *app) secretIDCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "id [FILE]",
		Short: "Print the secret's fingerprint, which is the same on all hosts in a cluster",
		Args:  cobra.MaximumNArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			var file string
			if len(args) == 1 {
				file = args[0]
			} else {
				config, err := configs.Load(a.configPath)
				if err != nil {
					return err
				}
				file = config.Cluster.SecretFile
			}

			secret, err := identity.ReadSecretFile(file)
			if err != nil {
				return err
			}
			_, err = fmt.Fprintln(a.out, secret.Fingerprint())
			return err
		},
	}
}
