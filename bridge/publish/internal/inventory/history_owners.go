package inventory

import (
	"maps"

	"github.com/serialspan/serialspan/bridge/publish/internal/device"
)

// HistoryOwners tracks which stick each stored history belongs to. A file is named after its device, and
// is renamed when its stick gets a different name. When the name passes to another stick, the file must
// be deleted, because that stick's rule may allow different members.
type HistoryOwners struct {
	owners map[string]historyOwner // by device name
}

// historyOwner is the stick that a name was last given to.
type historyOwner struct {
	stick int    // see device.Spec.Stick
	model string // see modelOf; empty if the stick is not a USB device
}

func ownerOf(s *stick) historyOwner {
	if s.Hardware.VID == "" {
		return historyOwner{stick: s.id}
	}
	return historyOwner{stick: s.id, model: modelOf(s.Candidate)}
}

// NewHistoryOwners starts with the sticks in v that the previous process has named.
func NewHistoryOwners(v *Inventory) *HistoryOwners {
	o := &HistoryOwners{owners: map[string]historyOwner{}}
	for _, s := range v.sticks.byKey {
		if s.Name != "" {
			o.owners[s.Name] = ownerOf(s)
		}
	}
	return o
}

// Has reports whether a history may be stored under a name.
func (o *HistoryOwners) Has(name string) bool {
	_, ok := o.owners[name]
	return ok
}

// Update records the current names, and returns the argument for HistoryFiles.Retain. That argument
// ensures that each wanted device loads only its own file.
func (o *HistoryOwners) Update(wanted map[string]device.Spec, v *Inventory) map[string]string {
	sticks, keeping := map[int]*stick{}, map[int]string{} // keeping holds the names of sticks that have keep_history
	for _, s := range v.sticks.byKey {
		sticks[s.id] = s
		if s.Name != "" && (v.policy.KeepsHistory(s.forRules()) || v.policy.RulesLost) {
			keeping[s.id] = s.Name
		}
	}

	kept := map[string]string{}
	for name, owner := range o.owners {
		if now, ok := keeping[owner.stick]; ok {
			kept[name] = now
		}
	}

	// A rule with a literal name keeps that name's file even while it matches nothing, for example
	// because of a typo.
	for _, rule := range v.policy.Rules {
		if _, isKept := kept[rule.Name]; isKept || !rule.KeepHistory {
			continue
		}

		w, isWanted := wanted[rule.Name]
		owner, isKnown := o.owners[rule.Name]
		// A stick without a serial number counts as a new stick in each USB port, so compare the models.
		mayBeSameStick := sticks[owner.stick] == nil && owner.model == modelOf(w.Candidate)
		mayLoadFile := w.Rule.KeepHistory && (!isKnown || mayBeSameStick)
		if !isWanted || mayLoadFile {
			kept[rule.Name] = rule.Name
		}
	}

	maps.DeleteFunc(o.owners, func(name string, _ historyOwner) bool { return kept[name] != name })
	for id, name := range keeping {
		o.owners[name] = ownerOf(sticks[id])
	}
	return kept
}
