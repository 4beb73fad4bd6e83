package publish

import (
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
)

// chosenSettings returns the settings that the user has given to a port with Publish.
func (v *inventory) chosenSettings(c profile.Candidate) profile.Choice {
	if at := v.choiceOf(c); at >= 0 {
		return profile.Choice{}.Or(v.policy.Choices[at])
	}
	return profile.Choice{}
}

// setChosenSettings replaces the choices for a port. Empty settings leave it without a choice.
func (v *inventory) setChosenSettings(c profile.Candidate, settings profile.Choice) {
	v.policy.Choices = slices.DeleteFunc(slices.Clone(v.policy.Choices), func(o profile.Choice) bool { return o.Match.Matches(c) })
	if settings != (profile.Choice{}) {
		settings.Match = profile.MatchOf(c, v.byPort(c))
		v.policy.Choices = append(v.policy.Choices, settings)
	}
}

// refuseReplacement returns an error if the port c would lack the name or a setting that the stick old
// gets from its rule. Only the user can change the rule. Access settings are not compared, since c
// inherits the restrictions.
func (v *inventory) refuseReplacement(old *stick, c profile.Candidate) error {
	given := v.chosenSettings(old.Candidate)
	settingsUnder := func(at int) profile.Rule {
		var r profile.Rule
		if at >= 0 {
			r = v.policy.Rules[at]
		}
		r.Match = profile.Match{}
		return access{}.over(given.Over(r))
	}

	at := v.ruleOf(old)
	if had := settingsUnder(at); reflect.DeepEqual(had, settingsUnder(-1)) || reflect.DeepEqual(had, settingsUnder(v.ruleFor(c))) {
		return nil
	}

	match := "match: " + profile.MatchOf(c, v.byPort(c)).YAML()
	if profile.IsGateway(c.Path) {
		match = "connect: " + strconv.Quote(c.Path)
	}
	err := client.Errorf(client.Refused, "change that rule (or a copy, if other sticks need it) to use "+match,
		"publish %s as %q: the unplugged stick gets its name or settings from %s", c.Path, old.Name, ruleKey(at))
	err.Key = ruleKey(at)
	return err
}

// replacedAdapter returns the unplugged stick whose name s inherits under a rule with a name template,
// or nil. base is the name that the rule gives.
//
// A template may name many sticks, so the replacement must be unambiguous. s must be new on this host,
// and must be in the USB port of the rule's only adapter, which had the same USB IDs. An adapter with
// several ttys counts as several sticks, each of which replaces its counterpart.
func (v *inventory) replacedAdapter(s *stick, rule profile.Rule, base string) *stick {
	if !s.isNew || s.Hardware.Port == "" || !namesOnePurpose(rule) {
		return nil
	}

	at := v.ruleOf(s)
	var old []*stick
	for _, other := range v.sticks {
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

// inheritance is what a stick passes on to another stick that gets its name.
type inheritance struct {
	name string
	// restrictions holds the stick's restrictions from before the name moved. They are captured early,
	// because the edit that moves the name may also make a further rule match the stick.
	restrictions []*restriction
}

// inheritances returns the inheritance of each stick that has a name.
func (v *inventory) inheritances() map[*stick]inheritance {
	all := map[*stick]inheritance{}
	for _, s := range v.sticks {
		if s.Name != "" {
			all[s] = inheritance{s.Name, v.restrictions.of(s.Candidate)}
		}
	}
	return all
}

// inheritByRules finds the names that rules have moved from an unplugged stick to another stick. before
// is the result of inheritances from before the move. inheritByRules copies the restrictions and the
// choice of the old stick to the new one, and reports whether any name has moved. The old stick keeps
// both, because the rule may have matched the new stick by accident.
func (v *inventory) inheritByRules(before map[*stick]inheritance) (passed bool) {
	for old, had := range before {
		if old.isPluggedIn() || (old.Name == had.name && v.sticks[v.keyOf(old.Candidate)] == old) {
			continue
		}
		s := v.sticks[v.holder(had.name)]
		if s == nil || s == old {
			continue
		}
		if !s.hasLiteralName && !s.isReplacement {
			continue
		}

		passed = true
		extend(had.restrictions, s.Candidate)

		given := v.chosenSettings(old.Candidate)
		given.Name = ""
		// If a known stick appears at the tty of a rule, it is not a replacement. The ttys have only
		// been renumbered.
		w, _ := v.choose(s.forRules())
		path := w.Rule.Match.Path
		pathMayBeReused := path != "" && !strings.HasPrefix(path, byIDFolder)
		isRenumbered := before[s].name != "" && s.Hardware.VID != "" && pathMayBeReused
		if given == (profile.Choice{}) || isRenumbered {
			continue
		}

		v.setChosenSettings(s.Candidate, v.chosenSettings(s.Candidate).Or(given))
		if !old.hasLiteralName { // otherwise its choice would keep it listed as an unplugged device
			delete(v.sticks, v.keyOf(old.Candidate))
		}
	}
	return passed
}

// inheritFromPluggedIn is like inheritByRules for an old stick that is still plugged in, but no longer
// matches the name's rule. moves is the result of succession.update. A stick that already had a name
// inherits nothing, because two known sticks may only have changed places.
func (v *inventory) inheritFromPluggedIn(moves []nameMove, before map[*stick]inheritance) (passed bool) {
	for _, m := range moves {
		hadName := before[m.to].name != ""
		if !m.from.isPluggedIn() || hadName || !namesOnePurpose(v.policy.Rules[v.ruleOf(m.to)]) {
			continue
		}

		passed = true
		if had := before[m.from]; had.name == m.to.Name {
			extend(had.restrictions, m.to.Candidate)
		}

		given := v.chosenSettings(m.from.Candidate)
		if given != (profile.Choice{}) && given.Name == "" { // otherwise they belong to the name that a command gave
			v.setChosenSettings(m.to.Candidate, v.chosenSettings(m.to.Candidate).Or(given))
		}
	}
	return passed
}
