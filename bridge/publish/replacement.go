package publish

import (
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
)

// givenTo returns the settings that people have given to a port by Publish.
func givenTo(v *inventory, c profile.Candidate) profile.Choice {
	if at := v.choiceOf(c); at >= 0 {
		return profile.Choice{}.Or(v.policy.Choices[at])
	}
	return profile.Choice{}
}

// refuseReplacement returns an error if the port c would lack the name or a setting that the stick old has from its
// rule. Only a person can change the rule. Access is no reason, since restrictions are copied.
func refuseReplacement(v *inventory, old *stick, c profile.Candidate) error {
	given := givenTo(v, old.Candidate)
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

// estate is what a stick leaves to another one that gets its name.
type estate struct {
	name string
	// restrictions are those from before the name passes. The same edit may put the stick under a further rule.
	restrictions []*restriction
}

// estates returns the estates of the sticks that have a name.
func estates(v *inventory) map[*stick]estate {
	all := map[*stick]estate{}
	for _, s := range v.sticks {
		if s.Name != "" {
			all[s] = estate{s.Name, v.restrictions.of(s.Candidate)}
		}
	}
	return all
}

// passByRules finds the names that rules have moved from an unplugged stick to another one since before. It copies
// the restrictions and the choice of the old stick, and reports whether there was such a name. The old stick keeps
// both, because the rule may have caught the new one by accident.
func passByRules(v *inventory, before map[*stick]estate) (passed bool) {
	for old, had := range before {
		if old.isHere() || old.Name == had.name && v.sticks[v.keyOf(old.Candidate)] == old {
			continue
		}
		s := v.sticks[v.holder(had.name)]
		if s == nil || s == old || !s.hasLiteralName {
			continue
		}
		passed = true
		extend(had.restrictions, s.Candidate)
		given := givenTo(v, old.Candidate)
		given.Name = ""
		// A known stick at the tty of a rule is no replacement: the ttys have other numbers.
		w, _ := v.choose(s.forRules())
		path := w.Rule.Match.Path
		isRenumbered := before[s].name != "" && s.Hardware.VID != "" && path != "" && !strings.HasPrefix(path, byIDFolder)
		if given == (profile.Choice{}) || isRenumbered {
			continue
		}
		choice := givenTo(v, s.Candidate).Or(given)
		choice.Match = profile.MatchOf(s.Candidate, v.byPort(s.Candidate))
		others := slices.DeleteFunc(slices.Clone(v.policy.Choices), func(o profile.Choice) bool { return o.Match.Matches(s.Candidate) })
		v.policy.Choices = append(others, choice)
		if !old.hasLiteralName { // its choice alone would keep it as an unplugged device
			delete(v.sticks, v.keyOf(old.Candidate))
		}
	}
	return passed
}
