package metered

import (
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/problem"
)

// BudgetProblems reports that a node's traffic of the last day exceeds a budget in bytes; 0 is none.
// In the first day only the bytes since the start count: their extrapolation begins far too high.
func BudgetProblems(t mesh.Traffic, budget uint64) []problem.Problem {
	used := min(t.PerDay, t.Sent+t.Received)
	if budget == 0 || used <= budget {
		return nil
	}
	return []problem.Problem{problem.Newf(problem.AgentOverBudget, "mesh.metered_budget",
		"this host has sent and received %.1f MB within a day, and its budget is %g MB; look for a busy device with `serialspan sessions`, or raise the budget",
		float64(used)/1e6, float64(budget)/1e6)}
}
