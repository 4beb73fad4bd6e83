package metered

import (
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

// Allowance limits the rate of requests with one token bucket per member. It allows a burst of Burst
// requests, and after that one request per interval Every. Set both fields before the first use. It is
// safe for concurrent use.
type Allowance struct {
	Burst int
	Every time.Duration

	mu     sync.Mutex
	fullAt map[identity.NodeID]time.Time // when each member's bucket will be full again
}

// Take reports whether a request for the member is allowed now. If so, it uses up one token.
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

// Refill fills the member's bucket completely.
func (a *Allowance) Refill(id identity.NodeID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.fullAt, id)
}

// BudgetProblems returns a problem if this host's traffic in the last day exceeds budget, in bytes. A
// budget of 0 means no limit. During the first day, only the bytes since startup count, because the
// extrapolated value starts far too high.
func BudgetProblems(t mesh.Traffic, budget uint64) []problem.Problem {
	used := min(t.PerDay, t.Sent+t.Received)
	if budget == 0 || used <= budget {
		return nil
	}
	return []problem.Problem{{
		Code:   problem.AgentOverBudget,
		Object: "mesh.metered_budget",
		Cause:  fmt.Sprintf("this host has sent and received %.1f MB within a day, and its budget is %g MB", float64(used)/1e6, float64(budget)/1e6),
		Next:   "look for a busy device with `serialspan sessions`, or raise the budget",
	}}
}
