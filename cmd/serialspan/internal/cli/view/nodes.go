package view

import (
	"fmt"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
)

// Nodes adds the table of the members.
func Nodes(p *output.Page, answer client.NodesAnswer) {
	t := output.Table{Header: []string{"NAME", "ID", output.StateColumn, "PATH", "ENDPOINT", "RTT", "SKEW", "VERSION", "HEARD"}}
	t.Optional = []string{"SKEW", "HEARD", "VERSION", "RTT", "ENDPOINT"}
	// Show the LOST column only if there is packet loss, because the other columns already fill 80 characters.
	lossy := slices.ContainsFunc(answer.Nodes, func(n client.Node) bool { return n.Lost != client.Loss{} })
	if lossy {
		t.Header = append(t.Header, "LOST")
	}

	for _, n := range answer.Nodes {
		skew, heard := "-", "-"
		if n.Skew != nil {
			skew = output.SignedSkew(time.Duration(*n.Skew))
		}
		if n.Heard != nil {
			heard = output.Since(time.Duration(*n.Heard))
		}
		path := output.Dash(n.Path)
		if n.Self {
			path = "self"
		}

		row := []string{n.Name, n.ID.Short(), string(n.State), path, output.Dash(n.Endpoint), rtt(n.RTT), skew, output.Dash(n.Version), heard}
		if lossy {
			row = append(row, lost(n.Lost))
		}
		t.Add(row...)
	}
	t.Write(p)
}

// lost formats the packet loss of the worse direction.
func lost(l client.Loss) string {
	if percent := max(l.To, l.From); percent > 0 {
		return fmt.Sprintf("%d%%", percent)
	}
	return "-"
}
