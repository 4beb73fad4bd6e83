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
		Short: "Find out what is wrong on this host, and what to do",
		Long: "doctor checks the configuration, this host, its agent and the paths to other members. For each finding " +
			"it prints the evidence, and what to do. A finding marked as hint is good to know, but nothing is wrong. " +
			"doctor sends each member some datagrams of full size. If these get lost, it takes some seconds.\n\n" +
			"Exit codes: 0 nothing is wrong, 1 something is.",
		Args: cobra.NoArgs,
	}
	asJSON := jsonFlag(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		answer := doctor.Examine(c.Context(), a.doctorConfig())
		wrong := 0
		for _, f := range answer.Findings {
			if !f.Hint {
				wrong++
			}
		}
		var err error
		if *asJSON {
			err = a.printJSON(answer)
		} else {
			p := output.NewPage(a.out)
			doctor.Print(p, answer.Findings)
			err = p.Write(a.out, a.err)
		}
		if wrong == 0 || err != nil {
			return err
		}
		return fmt.Errorf("doctor: %d wrong", wrong)
	}
	return c
}

func (a *app) doctorConfig() doctor.Config {
	hasSocket := a.socket != "" || os.Getenv(client.SocketVariable) != ""
	return doctor.Config{Agent: a.client(), File: a.configPath, HasSocket: hasSocket, Version: versionText(), Built: built}
}
