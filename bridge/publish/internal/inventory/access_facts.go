package inventory

import (
	"maps"
	"slices"

	"github.com/serialspan/serialspan/bridge/publish/internal/access"
)

// factsOf returns what package access needs to know about a stick.
func (v *Inventory) factsOf(s *stick) access.Stick {
	return access.Stick{
		Candidate: s.Candidate, ForRules: s.forRules(), RulePath: s.RulePath,
		ByPort: v.byPort(s.Candidate), IsPluggedIn: s.isPluggedIn(), MayAppear: s.unseen && !v.isSettled(),
	}
}

// allFacts returns factsOf for all sticks, in the order of their keys.
func (v *Inventory) allFacts() []access.Stick {
	all := make([]access.Stick, 0, len(v.sticks))
	for _, k := range slices.Sorted(maps.Keys(v.sticks)) {
		all = append(all, v.factsOf(v.sticks[k]))
	}
	return all
}
