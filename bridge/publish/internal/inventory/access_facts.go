package inventory

import (
	"maps"
	"slices"

	"github.com/serialspan/serialspan/bridge/publish/internal/access"
)

// factsOf returns what package access needs to know about a stick.
func (t *stickTable) factsOf(s *stick) access.Stick {
	return access.Stick{
		Candidate: s.Candidate, ForRules: s.forRules(), RulePath: s.RulePath,
		ByPort: t.byPort(s.Candidate), IsPluggedIn: s.isPluggedIn(), MayAppear: s.unseen && !t.isSettled(),
	}
}

// allFacts returns factsOf for all sticks, in the order of their keys.
func (t *stickTable) allFacts() []access.Stick {
	all := make([]access.Stick, 0, len(t.byKey))
	for _, k := range slices.Sorted(maps.Keys(t.byKey)) {
		all = append(all, t.factsOf(t.byKey[k]))
	}
	return all
}
