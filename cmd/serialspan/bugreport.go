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
		Short: "Write an archive for a bug report, without secrets",
		Long: "bugreport writes a .tar.gz with the status of the agent, the findings of doctor, the configuration and " +
			"the log of the service. It leaves out secrets, invitation tokens, passwords and public addresses, and never has " +
			"bytes of devices. It does have the names of hosts and devices, and the serial numbers of sticks: look " +
			"through it before you publish it.",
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
			p.Say("Secrets and public addresses are taken out. Names of hosts and devices stay, and serial numbers of sticks: look through it before you publish it.")
			return p.Write(a.out, a.err)
		},
	}
}
