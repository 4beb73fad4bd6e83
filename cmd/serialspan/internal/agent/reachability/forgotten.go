package reachability

import (
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/problem"
)

// forgottenProblems returns a problem if this host has been isolated for so long that it lists no other member.
func (mon *Monitor) forgottenProblems() []problem.Problem {
	for _, m := range mon.mesh.Forgotten() {
		if m.State != mesh.Dead || mon.cluster.IsStarting() || len(mon.mesh.Members()) > 1 {
			continue
		}
		p := problem.Problem{
			Code: problem.NodeIsolated, Object: "this host", Subject: network,
			Cause: "no other member has responded for over a week, and the last known addresses of " + m.Name + " are still being tried",
			Next: "check this host's network, or add a member's current address to cluster.join, or if " + m.Name +
				" is gone for good, run: serialspan nodes remove " + m.ID.String(),
		}
		return []problem.Problem{p.HiddenBy(Joining, problem.Membership)}
	}
	return nil
}
