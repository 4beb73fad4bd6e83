package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/output"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry/naming"
)

// doctorTimeout is how long the questions to the agent may take.
const doctorTimeout = 10 * time.Second

// doctorAnswer is what doctor --json prints.
type doctorAnswer struct {
	API      string    `json:"api"`
	Findings []finding `json:"findings"`
}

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
		ctx, cancel := context.WithTimeout(c.Context(), doctorTimeout)
		defer cancel()
		findings := diagnose(a.examine(ctx))
		wrong := 0
		for _, f := range findings {
			if !f.Hint {
				wrong++
			}
		}
		var err error
		if *asJSON {
			err = a.printJSON(doctorAnswer{API: client.Version, Findings: findings})
		} else {
			err = a.printFindings(findings)
		}
		if wrong == 0 || err != nil {
			return err
		}
		return fmt.Errorf("doctor: %d wrong", wrong)
	}
	return c
}

func (a *app) printFindings(findings []finding) error {
	p := output.NewPage(a.out)
	for i, f := range findings {
		if i > 0 {
			fmt.Fprintln(&p.Out)
		}
		mark := ""
		if f.Hint {
			mark = " (hint)"
		}
		fmt.Fprintln(&p.Out, naming.Printable(f.What+mark))
		p.Entry(len("  evidence"), "  evidence", "", f.Evidence)
		if f.Do != "" {
			p.Entry(len("  evidence"), "  to do", "", f.Do)
		}
	}
	if len(findings) == 0 {
		fmt.Fprintln(&p.Out, "nothing is wrong")
	}
	return p.Write(a.out, a.err)
}

// examine gathers the facts for diagnose, as far as possible.
func (a *app) examine(ctx context.Context) facts {
	p := facts{machine: look()}
	config, err := configs.Load(a.configPath)
	p.configErr = err
	if errors.Is(err, configs.ErrNoConfig) && a.socket != "" {
		p.configErr = nil // --socket is enough to find the agent
	}
	agent := a.client()
	seen, err := agent.StatusAnswer(ctx)
	if err != nil {
		p.agentErr = err
		p.ports, _ = publish.LocalPorts()
		// A running agent uses its port and its files itself, so these checks would fail.
		if errors.Is(err, client.ErrNoAgent) && p.configErr == nil && config.Mesh.Listen != "" {
			if p.listenErr = tryListen(config.Mesh.Listen); p.listenErr != nil {
				p.listenHolder = p.machine.holder(portOf(config.Mesh.Listen))
			}
			p.stateErr = tryState(config.Node.StateDir)
			var secret identity.Secret
			secret, p.secretErr = identity.ReadSecretFile(config.Cluster.SecretFile)
			p.status.Problems = mesh.CheckStateDir(config.Node.StateDir, secret.Cluster)
		}
		return p
	}
	p.status, p.nodes, p.devices, p.ports = seen.Status, seen.Nodes, seen.Devices, seen.Ports
	var sessionsErr, pathsErr error
	p.sessions, sessionsErr = agent.Sessions(ctx)
	p.paths, pathsErr = agent.PathSizes(ctx)
	p.agentErr = errors.Join(sessionsErr, pathsErr)
	return p
}
