package inventory

import (
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/ruleset"
	"github.com/serialspan/serialspan/registry"
)

// ruleSettings holds the protectingKeys of a rule.
type ruleSettings struct {
	ruleReference
	MaxStale time.Duration    `json:"max_stale_ns,omitempty"`
	Protocol profile.Protocol `json:"protocol,omitempty"`
	Line     line.Settings    `json:"line,omitzero"`

	MaxStaleToDevice time.Duration `json:"max_stale_to_device_ns,omitempty"`
}

func (r ruleSettings) rule() profile.Rule {
	return profile.Rule{MaxStale: r.MaxStale, MaxStaleToDevice: r.MaxStaleToDevice, Protocol: r.Protocol, Line: r.Line}
}

// value returns the text that decides a key, or "" if the rule leaves it open.
func (r ruleSettings) value(key string) string {
	layers := ruleset.Origins{Rule: ruleset.ValuesOf(r.rule())}
	return layers.Rule[layers.Deciding(key)]
}

// protection returns what the rule guarantees, whatever the profile.
func (r ruleSettings) protection() registry.Protection {
	return registry.Protection{
		MaxStale: max(r.MaxStale, 0), MaxStaleToDevice: limitToDevice(r.rule()), Protocol: string(r.Protocol), Line: r.value("line"),
	}
}

// ruleList holds those rules of one version of the configuration that set one of the protectingKeys.
type ruleList []ruleSettings

func (l ruleList) find(rule ruleReference) (ruleSettings, bool) {
	if at := slices.IndexFunc(l, func(r ruleSettings) bool { return r.ruleReference == rule }); at >= 0 {
		return l[at], true
	}
	return ruleSettings{}, false
}

// ruleEdit holds the rules before and after an edit. They are equal if there was none.
type ruleEdit struct{ before, after ruleList }

// editOf compares a policy with the rules that were last applied. Rules that are missing by accident do not
// count as deleted.
func (m *nameRecords) editOf(policy profile.Policy) ruleEdit {
	if policy.RulesLost {
		return ruleEdit{m.rules, m.rules}
	}

	edit := ruleEdit{before: m.rules}
	for _, r := range policy.Rules {
		one := ruleSettings{ruleReference{r.Match, r.Name}, r.MaxStale, r.Protocol, r.Line, r.MaxStaleToDevice}
		if one != (ruleSettings{ruleReference: one.ruleReference}) {
			edit.after = append(edit.after, one)
		}
	}
	return edit
}

// sets reports whether the edit has added a key to a rule, or has changed its value.
func (e ruleEdit) sets(rule ruleReference, key string) bool {
	now, ok := e.after.find(rule)
	return ok && counterpart(now, key, e.after, e.before).value(key) != now.value(key)
}

// addsMatch reports whether a rule has got its match from the edit.
func (e ruleEdit) addsMatch(rule ruleReference) bool {
	_, ok := e.after.find(rule)
	return ok && !slices.ContainsFunc(e.before, func(r ruleSettings) bool { return r.Match == rule.Match })
}

// counterpart returns the version in others of a rule in own, or zero if it has none there. If the rule's
// match and name have both changed, it is recognised by its value for key. An unclear edit thus counts as
// one that does not name the key.
func counterpart(rule ruleSettings, key string, own, others ruleList) ruleSettings {
	if same, ok := others.find(rule.ruleReference); ok {
		return same
	}

	changed := slices.DeleteFunc(slices.Clone(others), func(r ruleSettings) bool {
		_, isInBoth := own.find(r.ruleReference)
		return isInBoth
	})
	for _, isSame := range []func(ruleSettings) bool{
		func(r ruleSettings) bool { return r.Match == rule.Match },
		func(r ruleSettings) bool { return r.Name == rule.Name && r.Name != "" },
		func(r ruleSettings) bool { return r.value(key) == rule.value(key) },
	} {
		if at := slices.IndexFunc(changed, isSame); at >= 0 {
			return changed[at]
		}
	}
	return ruleSettings{}
}
