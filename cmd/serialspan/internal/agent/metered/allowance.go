package metered

import (
	"maps"
	"sync"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

// Allowance is a token bucket for each member: Burst questions at once, and then one in each
// interval. Set both fields before the first use. It is safe for concurrent use.
type Allowance struct {
	Burst int
	Every time.Duration

	mu     sync.Mutex
	fullAt map[identity.NodeID]time.Time // when the member's bucket is full again
}

// Take reports whether the member may be asked now, and counts the question if so.
func (a *Allowance) Take(id identity.NodeID) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	full, isUsed := a.fullAt[id]
	if !isUsed || full.Before(now) {
		maps.DeleteFunc(a.fullAt, func(_ identity.NodeID, full time.Time) bool { return full.Before(now) })
		full = now
	}
	if full.Sub(now) > time.Duration(a.Burst-1)*a.Every {
		return false
	}
	if a.fullAt == nil {
		a.fullAt = map[identity.NodeID]time.Time{}
	}
	a.fullAt[id] = full.Add(a.Every)
	return true
}

// Refill gives a member its whole burst again.
func (a *Allowance) Refill(id identity.NodeID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.fullAt, id)
}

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
