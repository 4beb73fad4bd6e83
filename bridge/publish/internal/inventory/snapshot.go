package inventory

import (
	"maps"
	"slices"

	"github.com/serialspan/serialspan/bridge/publish/internal/wording"
)

// Snapshot returns a copy of the facts that the user's lists and problems need. It stays valid while the inventory changes.
func (v *Inventory) Snapshot() *wording.Snapshot {
	snapshot := &wording.Snapshot{
		Host: v.config.Host, Policy: v.policy.Copy(), Rules: v.guard.Rules(),
		PluggedIn: slices.Clone(v.pluggedIn), NotInDev: slices.Clone(v.notInDev), Unnamed: slices.Clone(v.unnamed),
	}
	for _, k := range slices.Sorted(maps.Keys(v.sticks.byKey)) {
		snapshot.Sticks = append(snapshot.Sticks, v.describe(v.sticks.byKey[k]))
	}

	for _, name := range slices.Sorted(maps.Keys(v.records.byName)) {
		if r := v.records.byName[name]; r.isWeakened() {
			snapshot.Weakened = append(snapshot.Weakened, wording.Weakened{
				Name: name, Holder: v.describe(r.holder), Losses: slices.Clone(r.losses), Expected: v.expectedOf(r), Actual: r.actual,
			})
		}
	}
	return snapshot
}

// describe returns a stick in the form that a snapshot has.
func (v *Inventory) describe(s *stick) wording.Stick {
	one := wording.Stick{
		Stick: v.sticks.factsOf(s), Name: s.Name, Opened: s.Opened, IsPublished: s.isPublished, Access: s.access,
		IsWithheld: v.withholds(s), IsUnasked: v.isUnasked(s), IsNameLost: s.isNameLost,
	}
	if s.isPluggedIn() {
		one.RestrictedBy = v.guard.RestrictingRules(s.Candidate)
	}
	return one
}
