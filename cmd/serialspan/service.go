package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/service"
)

func (a *app) serviceCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "service",
		Short: "Install or remove the agent as a system service",
		Args:  cobra.ArbitraryArgs,

		SuggestFor: []string{"install", "uninstall"},
		RunE: func(*cobra.Command, []string) error {
			return wrongUsage("service: use \"service install\" or \"service uninstall\"")
		},
	}

	c.AddCommand(&cobra.Command{
		Use:   "install",
		Short: "Start the agent now and at every boot",
		Long: "install sets up the agent as a systemd, launchd (macOS) or Windows service. It requires root or administrator rights. " +
			"The service runs a copy of this program that other users cannot modify. After an upgrade, run install again to " +
			"replace the copy and restart the agent. The Linux packages already include a service.",
		Args: cobra.NoArgs,
		RunE: a.withService(service.Install),
	}, &cobra.Command{
		Use:   "uninstall",
		Short: "Stop the agent and remove the service",
		Long: "uninstall stops and removes the service, and deletes its copy of the program. " +
			"The configuration and state, including secrets, are kept, and the host remains a member of its cluster.",
		Args: cobra.NoArgs,
		RunE: a.withService(service.Uninstall),
	})
	return c
}

// withService returns a RunE function that builds the service options and passes them to do.
func (a *app) withService(do func(context.Context, service.Options) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, _ []string) (err error) {
		if a.socket != "" {
			return wrongUsage("service %s: --socket has no effect on the service; set control.socket in its configuration", c.Name())
		}
		o := service.Options{Out: a.out}
		o.Program, err = os.Executable()
		if err == nil && a.configPath != "" {
			o.Config, err = filepath.Abs(a.configPath)
		}
		if err != nil {
			return fmt.Errorf("service %s: %w", c.Name(), err)
		}
		return do(c.Context(), o)
	}
}
