package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/doctor"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/mesh/system"
)

func (a *app) bugreportCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "bugreport [FILE]",
		Short: "Create an archive for a bug report, with secrets removed",
		Long: "bugreport creates a .tar.gz containing the agent's status, the output of doctor, the configuration and the service " +
			"log. It omits secrets, invitation tokens, passwords, public addresses and all serial data. It does include host " +
			"names, device names and serial numbers, so review it before sharing it.",
		Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			path := "serialspan-bugreport-" + time.Now().Format("20060102-150405") + ".tar.gz"
			if len(args) == 1 {
				path = args[0]
			}

			data, err := doctor.BugReport(c.Context(), a.doctorConfig())
			if err != nil {
				return fmt.Errorf("write bug report: %w", err)
			}

			f, err := system.CreatePrivate(path)
			if err != nil {
				return fmt.Errorf("write bug report: %w", err)
			}
			_, err = f.Write(data)
			if err = errors.Join(err, f.Close()); err != nil {
				return fmt.Errorf("write bug report: %w", err)
			}

			p := output.NewPage(a.out)
			p.Say("wrote %s", path)
			p.Say("Secrets and public addresses were removed. " +
				"The archive includes host names, device names and serial numbers, so review it before sharing it.")
			return p.Write(a.out, a.err)
		},
	}
}
