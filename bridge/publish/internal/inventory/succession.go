package inventory

import (
	"slices"
	"strings"
)

// maxReplaced is how many sticks Named.Replaced lists. An installer may try several adapters before the
// first one is plugged in again.
const maxReplaced = 8

// recordPredecessors notices when a rule has passed a name to another stick because the hardware has changed.
// It records the old stick in the new one's Named.Replaced. predecessor.go handles the old stick's return.
func (v *Inventory) recordPredecessors(takeovers []takeover) {
	var losers []*stick
	winners := map[*stick]string{} // the new values of Replaced
	for _, t := range takeovers {
		old, s := t.record.holder, t.to
		if old == nil || old == s {
			continue
		}

		losers = append(losers, old)
		isOldInPlace := old.isPluggedIn() && old.Candidate == t.record.place
		isByEdit := isOldInPlace && s.id <= v.records.lastID // the rules have changed, and not the hardware
		if !isByEdit && v.hasAmbiguousRule(s) {
			winners[s] = replacedAfter(old, s)
		}
	}

	// Change the sticks only now, because two of them may have swapped their names.
	for _, s := range losers {
		s.Replaced = ""
	}
	for s, replaced := range winners {
		s.Replaced = replaced
	}
}

// hasAmbiguousRule reports whether s has a rule that could also match a different stick.
func (v *Inventory) hasAmbiguousRule(s *stick) bool {
	at := v.ruleOf(s)
	return at >= 0 && !v.sticks.factsOf(s).IsOnlyMatchOf(v.policy.Rules[at].Match)
}

// replacedAfter returns Named.Replaced for the stick s that has got the name of old. A full list keeps
// its first stick, which the user has set up, and the most recent ones.
func replacedAfter(old, s *stick) string {
	keys := strings.Split(old.Replaced, "\n")
	if old.Hardware.HasOwnSerial() {
		keys = append(keys, Key(old.Candidate))
	}
	keys = slices.DeleteFunc(keys, func(k string) bool { return k == "" || k == Key(s.Candidate) })

	if excess := len(keys) - maxReplaced; excess > 0 {
		keys = slices.Delete(keys, 1, 1+excess)
	}
	return strings.Join(keys, "\n")
}
