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
		Short: "Install or remove the agent as a service of the system",
		Args:  cobra.ArbitraryArgs,

		SuggestFor: []string{"install", "uninstall"},
		RunE: func(*cobra.Command, []string) error {
			return wrongUsage("service: write \"service install\" or \"service uninstall\"")
		},
	}
	c.AddCommand(&cobra.Command{
		Use:   "install",
		Short: "Start the agent now, and whenever this host starts",
		Long: "install makes a service of systemd, of launchd on macOS, or of Windows. It needs root, or an administrator. The service " +
			"runs a copy of this program that no other user can change. Run install again after an upgrade: it replaces the copy, and " +
			"restarts the agent. The packages for Linux have a service already.",
		Args: cobra.NoArgs,
		RunE: a.withService(service.Install),
	}, &cobra.Command{
		Use:   "uninstall",
		Short: "Stop the agent, and remove what install has made",
		Long:  "uninstall stops the service, and removes it and its copy of the program. Configuration and state stay, with their secrets, and the host stays a member of its cluster.",
		Args:  cobra.NoArgs,
		RunE:  a.withService(service.Uninstall),
	})
	return c
}

// withService returns the body of a command that calls do.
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
