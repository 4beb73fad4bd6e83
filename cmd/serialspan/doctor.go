package main

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/doctor"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
)

func (a *app) doctorCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "doctor",
		Short: "Diagnose problems on this host and suggest fixes",
		Long: "doctor checks the configuration, this host, its agent and the network paths to other members. It prints the evidence " +
			"and a suggested fix for each finding. Findings marked \"hint\" are for information only. doctor sends a few full-size " +
			"datagrams to each member, which takes several seconds if they are lost.\n\n" +
			"Exit codes: 0 no problems, 1 problems found.",
		Args: cobra.NoArgs,
	}

	asJSON := jsonFlag(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		answer := doctor.Examine(c.Context(), a.doctorConfig())
		problemCount := 0
		for _, f := range answer.Findings {
			if !f.Hint {
				problemCount++
			}
		}

		err := printAnswer(a, *asJSON, answer, func(p *output.Page, answer doctor.Answer) { doctor.Print(p, answer.Findings) })
		if problemCount == 0 || err != nil {
			return err
		}
		return fmt.Errorf("doctor: problems found: %d", problemCount)
	}

	return c
}

func (a *app) doctorConfig() doctor.Config {
	hasSocket := a.socket != "" || os.Getenv(client.SocketVariable) != ""
	return doctor.Config{Agent: a.client(), File: a.configPath, HasSocket: hasSocket, Version: versionText(), Release: version(), Built: built}
}
