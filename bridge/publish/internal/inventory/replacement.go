package inventory

import (
	"reflect"
	"slices"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/access"
	"github.com/serialspan/serialspan/bridge/publish/internal/wording"
)

// setChosenSettings replaces the choices for a port. Empty settings leave it without a choice.
func (v *Inventory) setChosenSettings(c profile.Candidate, settings profile.Choice) {
	v.policy.Choices = slices.DeleteFunc(slices.Clone(v.policy.Choices), func(o profile.Choice) bool { return v.policy.Matches(o.Match, c) })
	if settings != (profile.Choice{}) {
		settings.Match = profile.MatchOf(c, v.sticks.byPort(c))
		v.policy.Choices = append(v.policy.Choices, settings)
	}
}

// refuseReplacement returns an error if the port c would lack the name or a setting that the stick old
// gets from its rule. Only the user can change the rule. Access settings are not compared, since c
// inherits the restrictions.
func (v *Inventory) refuseReplacement(old *stick, c profile.Candidate) error {
	given := v.policy.ChosenSettings(old.Candidate)
	settingsUnder := func(at int) profile.Rule {
		var r profile.Rule
		if at >= 0 {
			r = v.policy.Rules[at]
		}
		r.Match = profile.Match{}
		return access.Access{}.Over(given.Over(r))
	}

	at := v.ruleOf(old)
	if had := settingsUnder(at); reflect.DeepEqual(had, settingsUnder(-1)) || reflect.DeepEqual(had, settingsUnder(v.policy.RuleFor(c))) {
		return nil
	}

	return wording.ReplacementError(c.Path, profile.MatchOf(c, v.sticks.byPort(c)), old.Name, at)
}

// replacedAdapter returns the unplugged stick whose name s inherits under a rule with a name template,
// or nil. base is the name that the rule gives.
//
// A template may name many sticks, so the replacement must be unambiguous. s must be new on this host,
// and must be in the USB port of the rule's only adapter, which had the same USB IDs. An adapter with
// several ttys counts as several sticks, each of which replaces its counterpart.
func (v *Inventory) replacedAdapter(s *stick, rule profile.Rule, base string) *stick {
	if !s.isNew || s.Hardware.Port == "" || !namesOnePurpose(rule) {
		return nil
	}

	at := v.ruleOf(s)
	var old []*stick
	for _, other := range v.sticks.byKey {
		isNewAdapter := other.isPluggedIn() && isInSamePlace(other, s)
		isForgettable := !other.isPluggedIn() && other.Name == ""
		if v.ruleOf(other) == at && !isNewAdapter && !isForgettable {
			old = append(old, other)
		}
	}

	var counterpart *stick
	for _, other := range old {
		if !isInSamePlace(other, s) || other.Hardware.Serial != old[0].Hardware.Serial {
			return nil // the rule matches more than one adapter
		}
		if other.Hardware.Interface == s.Hardware.Interface {
			counterpart = other
		}
	}

	// A stick that has moved to another host keeps its name there. A rule must not pass on a name that a
	// command assigned.
	if counterpart == nil || counterpart.elsewhere || counterpart.Base != base {
		return nil
	}
	return counterpart
}

// namesOnePurpose reports whether the name that a rule gives is independent of the stick's kind.
func namesOnePurpose(rule profile.Rule) bool {
	one, _ := rule.Expand("node", "one") // the caller has expanded it without an error
	other, _ := rule.Expand("node", "other")
	return one == other
}

// isInSamePlace reports whether two sticks have the same USB IDs, and were last seen in the same USB port.
func isInSamePlace(a, b *stick) bool {
	return a.Hardware.VID == b.Hardware.VID && a.Hardware.PID == b.Hardware.PID && a.Hardware.Port == b.Hardware.Port
}
