// Package doctor diagnoses problems on this host, and creates bug reports. It first gathers facts from the
// host and its agent. Pure functions then turn the facts into findings.
package doctor

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/health/problems"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/poll"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/service"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/knownhosts"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/system"
	"github.com/serialspan/serialspan/registry/naming"
)

// doctorTimeout limits the total time of the requests to the agent.
const doctorTimeout = 10 * time.Second

// Answer is what doctor --json prints.
type Answer struct {
	API      string    `json:"api"`
	Findings []Finding `json:"findings"`
}

// Config says which agent and which configuration to check.
type Config struct {
	Agent     *client.Client // required, but the agent does not have to be running
	File      string         // path of the configuration file; if empty, the default paths are searched
	HasSocket bool           // the user specified the agent's socket, so a missing configuration is not an error
	Version   string         // this program's version, for the bug report
	Release   string         // this program's release number, to compare with the agent's
	Built     string         // build date in RFC 3339; if empty, it comes from Go's build information
}

// Examine runs all checks. It first waits up to 10 s for the agent to finish starting, and then up to 10 s for
// the agent's responses.
func Examine(ctx context.Context, c Config) Answer {
	awaitStart(ctx, c.Agent)
	ctx, cancel := context.WithTimeout(ctx, doctorTimeout)
	defer cancel()
	return Answer{API: client.Version, Findings: diagnose(gatherFacts(ctx, c))}
}

// awaitStart waits until an agent that has just started has heard from the other members. Before that, the
// members would appear unreachable.
func awaitStart(ctx context.Context, agent *client.Client) {
	ctx, cancel := context.WithTimeout(ctx, doctorTimeout)
	defer cancel()
	// Ignore errors here: gatherFacts reports them.
	_ = poll.Until(ctx, "the agent has heard from the other members", func() bool {
		status, err := agent.StatusAnswer(ctx)
		return err != nil || !status.Starting
	})
}

// Print adds the findings to a page.
func Print(p *output.Page, findings []Finding) {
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
		if f.Code != "" {
			p.Entry(len("  evidence"), "  code", "", string(f.Code))
		}
	}

	if len(findings) == 0 {
		fmt.Fprintln(&p.Out, "nothing is wrong")
	}
}

// gatherFacts collects the facts for diagnose. It skips those that are not available.
func gatherFacts(ctx context.Context, c Config) facts {
	p := facts{host: inspectHost(c.Built)}
	config, err := knownhosts.LoadConfig(c.File)
	p.configErr = err
	if err == nil && system.IsOnTmpfs(config.Node.StateDir) {
		p.volatileDir = config.Node.StateDir
	}
	if errors.Is(err, configs.ErrNoConfig) && c.HasSocket {
		p.configErr = nil // the socket is enough to find the agent
	}

	agent := c.Agent
	status, err := agent.StatusAnswer(ctx)
	if err != nil {
		p.agentErr = err
		p.ports, _ = publish.LocalPorts()
		// A running agent uses its port and its files itself, so these checks would fail.
		if errors.Is(err, client.ErrNoAgent) && p.configErr == nil && config.Mesh.Listen != "" {
			p.listenErr = tryListen(config.Mesh.Listen)
			if p.listenErr != nil {
				p.listenHolder = p.host.holder(portOf(config.Mesh.Listen))
			}
			p.stateErr = tryState(config.Node.StateDir)
			var secret identity.Secret
			secret, p.secretErr = identity.ReadSecretFile(config.Cluster.SecretFile)
			p.status.ProblemDetails = problems.Details(mesh.DiagnoseStateDir(config.Node.StateDir, secret.Cluster))
		}
		return p
	}

	p.status = status.Status
	p.status.Notes = append(p.status.Notes, service.OutdatedNotes(agent.Socket(), status.Version, c.Release)...)
	p.nodes = status.Nodes
	p.devices = status.Devices
	p.ports = status.Ports

	var sessionsErr, pathsErr error
	p.sessions, sessionsErr = agent.Sessions(ctx)
	p.paths, pathsErr = agent.PathSizes(ctx)
	p.agentErr = errors.Join(sessionsErr, pathsErr)
	return p
}
