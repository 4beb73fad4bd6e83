package wording

import (
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/ruleset"
)

// adviseRule fills in how to put the choice for s into the configuration. Only one rule applies to a port,
// so a new rule must repeat the keys of the one that matches s now. That rule can be edited instead if no
// other stick depends on it.
func (v *Snapshot) adviseRule(one *client.SerialPort, s Stick, choice profile.Choice) {
	at := v.ruleOf(s)
	if at < 0 {
		one.Rule = choice.Rule()
		return
	}

	rule := v.Policy.Rules[at]
	if at < len(v.Rules) { // it is empty before the first listing
		rule = v.Rules[at].InForce
	}

	// An allow key in a rule for this stick alone lifts its other restrictions, so the key must include them.
	rule = choice.Over(rule)
	rule.Match = choice.Match
	decidesAccess := rule.IsRestricted() || rule.Access == profile.AccessAll
	if decidesAccess && s.Access.Lists.IsRestricted() {
		rule = s.Access.Over(rule)
	}
	one.Rule, one.RuleBefore = rule.YAML(), ruleset.RuleKey(at)

	switch keys := choice.KeysMissingFrom(v.Policy.Rules[at]); {
	case len(keys) == 0:
		one.IsConfigured = true
	case !v.sharesRule(s):
		one.RuleEdit = client.RuleEdit{Rule: ruleset.RuleKey(at), Keys: strings.Join(keys, ", ")}
	}
}

// sharesRule reports whether the rule of s also applies to another stick that is plugged in or has a name.
func (v *Snapshot) sharesRule(s Stick) bool {
	at := v.ruleOf(s)
	for _, other := range v.Sticks {
		if other.Stick != s.Stick && (other.IsPluggedIn || other.Name != "") && v.ruleOf(other) == at {
			return true
		}
	}
	return false
}
