package inventory

import (
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/registry"
)

// predecessorsOf returns the sticks from which a rule has passed the name to s, and which are now plugged
// in together with s, oldest first. Such a stick was evidently not broken, so the name may lead to the
// wrong equipment. Only sticks with unique serial numbers count.
func (v *Inventory) predecessorsOf(s *stick) (all []*stick) {
	isIdentified := func(s *stick) bool {
		return s != nil && s.isPluggedIn() && s.Hardware.HasOwnSerial() && !v.sticks.hasLocalTwin(s)
	}
	if !isIdentified(s) || s.Replaced == "" {
		return nil
	}
	if s.Name == "" || !s.isPublished || !v.hasAmbiguousRule(s) {
		return nil
	}

	for k := range strings.SplitSeq(s.Replaced, "\n") {
		if old := v.sticks.byKey[k]; isIdentified(old) && old.Hardware.Serial != s.Hardware.Serial {
			all = append(all, old)
		}
	}
	return all
}

// PredecessorsByName returns registry.Device.Predecessor for the devices that have one.
func (v *Inventory) PredecessorsByName() map[string]registry.Predecessor {
	all := map[string]registry.Predecessor{}
	for _, s := range v.sticks.byKey {
		found := v.predecessorsOf(s)
		if len(found) == 0 {
			continue
		}

		old := found[0]
		p := registry.Predecessor{Serial: old.Hardware.Serial}
		switch {
		case v.ruleOf(old) != v.ruleOf(s): // a command cannot give it the settings of the name's rule
		case old.isPublished && old.Name != "":
			p.Port = old.Name // unlike the tty, the name is still right after a reboot
		default:
			p.Port = old.ShortPath()
		}
		all[s.Name] = p
	}
	return all
}

// adapterDecision is a publish command that says which of two adapters has a name: the one that a rule
// has moved the name to, or its predecessor.
type adapterDecision struct {
	holder *stick // has the name now
	chosen *stick // holder, or one of its predecessors
}

// asAdapterDecision reports whether publishing the port c under a name is such a decision.
func (v *Inventory) asAdapterDecision(c profile.Candidate, name string) (adapterDecision, bool) {
	d := adapterDecision{holder: v.sticks.byKey[v.sticks.holder(name)], chosen: v.sticks.find(c)}
	predecessors := v.predecessorsOf(d.holder)
	if d.chosen == d.holder {
		return d, len(predecessors) > 0
	}
	return d, slices.Contains(predecessors, d.chosen) && v.ruleOf(d.chosen) == v.ruleOf(d.holder)
}

// apply carries out the decision. choice is the command, and others holds the choices for all other ports.
//
// The name still comes from the rule, so a command without further options adds no choice. If the
// predecessor is chosen, the two sticks swap their names, and each name keeps its options and restrictions.
func (d adapterDecision) apply(v *Inventory, choice profile.Choice, others []profile.Choice) error {
	ofName := v.policy.ChosenSettings(d.holder.Candidate)
	ofOtherName := v.policy.ChosenSettings(d.chosen.Candidate)
	own := choice.Or(ofOtherName)
	choice = choice.Or(ofName)
	choice.Name = ofName.Name
	if err := v.refuseChoice(d.chosen.Candidate, choice); err != nil {
		return err
	}

	v.policy.Choices = others
	if choice != (profile.Choice{Match: choice.Match}) {
		v.policy.Choices = append(others, choice)
	}
	d.holder.Replaced = ""
	if d.chosen == d.holder {
		return nil
	}

	v.config.Logger.Info("device name moved to a different stick on request", "device", d.holder.Name, "path", d.chosen.Path)
	v.records.release(d.holder.Name)
	v.records.release(d.chosen.Name)
	d.chosen.inherited.hasRestrictions = v.guard.PassOn(v.guard.RestrictionsOf(d.holder.Candidate), d.chosen.Candidate)
	d.chosen.inherited.addOptions(own, choice)
	v.guard.PassOn(v.guard.RestrictionsOf(d.chosen.Candidate), d.holder.Candidate)

	if ofOtherName.Name == d.holder.Name { // left over from when the predecessor had the name
		ofOtherName.Name = ""
	}
	v.setChosenSettings(d.holder.Candidate, ofOtherName)

	otherName, otherBase := d.chosen.Name, d.chosen.Base
	d.chosen.setName(d.holder.Name, d.holder.Base)
	d.holder.setName(otherName, otherBase)
	d.holder.Opened = d.chosen.Opened
	d.chosen.Opened = true // no other host may change the name now
	d.chosen.Replaced = ""
	return nil
}
