package view

import (
	"fmt"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/registry/naming"
)

// HostStatus shows the problems and notes that a member reports, and points out its new adapters.
func HostStatus(p *output.Page, r client.HostReport) {
	reportHeading(p, r)
	if len(r.Problems) == 0 && !r.Truncated {
		p.Say("%s has no problems", r.Node)
	}
	printProblems(p, client.Status{ProblemDetails: r.ProblemDetails, Notes: r.Notes})
	for _, port := range r.Ports {
		if port.IsUndecided() {
			p.Note("%s is not published; to see why: serialspan ports %s", port.ShortPath(), naming.ShellWord(r.Node))
		}
	}
}

// HostPorts shows the serial ports that a member reports.
func HostPorts(p *output.Page, r client.HostReport) {
	reportHeading(p, r)
	Ports(p, client.PortsAnswer{Ports: r.Ports})
	if len(r.Problems) > 0 { // the list of ports does not show rejected or unmatched rules
		p.Note("%s has problems; to list them: serialspan status %[1]s", naming.ShellWord(r.Node))
	}
}

func reportHeading(p *output.Page, r client.HostReport) {
	p.Say("reported by %s (%s)", r.Node, r.ID.Short())
	fmt.Fprintln(&p.Out)
	if r.Starting {
		p.Note("on %s, %s", r.Node, startingNote)
	}
	if r.Truncated {
		p.Note("the report is truncated; run the command on %s to see everything", r.Node)
	}
}
