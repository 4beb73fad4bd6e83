package access

import (
	"slices"

	"github.com/serialspan/serialspan/bridge/profile"
)

// Set holds the restrictions of one stick, so that its name can pass them on to the next stick. It follows later
// edits of the rules. The zero value is empty.
type Set struct{ all []*restriction }

// RuleReference identifies a Restriction in the saved form of a Set.
type RuleReference struct {
	Match profile.Match
	Name  string
}

func (r *restriction) reference() RuleReference { return RuleReference{r.Match, r.Name} }

// RestrictionsOf returns the restrictions that include c, even those of removed rules.
func (g *Guard) RestrictionsOf(c profile.Candidate) Set {
	s := restrictedStickOf(c)
	return Set{slices.DeleteFunc(slices.Clone(g.restrictions.all), func(r *restriction) bool { return !slices.ContainsFunc(r.Sticks, s.is) })}
}

// PassOn makes each restriction of the set apply to c too. It reports whether c has gained one.
func (g *Guard) PassOn(set Set, c profile.Candidate) (hasGained bool) {
	had := len(g.RestrictionsOf(c).all)
	for _, r := range set.all {
		if s := restrictedStickOf(c); !slices.ContainsFunc(r.Sticks, s.is) {
			r.Sticks = append(r.Sticks, s)
		}
	}
	return len(g.RestrictionsOf(c).all) > had
}

// RecordReplaced records the rule of an unplugged stick whose name a command gives to another stick, because Update may
// have skipped that rule. last is the stick's latest access. Call it before RestrictionsOf.
func (g *Guard) RecordReplaced(c profile.Candidate, last Access) {
	if last.Rule >= 0 {
		g.restrictions.add(last.Rule, c)
	}
}

// References returns the saved form of a set.
func (g *Guard) References(set Set) (all []RuleReference) {
	for _, r := range set.all {
		if slices.Contains(g.restrictions.all, r) { // otherwise the user has deleted its allow key
			all = append(all, r.reference())
		}
	}
	return all
}

// LoadSet reverses References. holder is the stick that had the restrictions, or nil. Call it before the first Update.
func (g *Guard) LoadSet(saved []RuleReference, holder *profile.Candidate) (set Set) {
	for _, reference := range saved {
		at := slices.IndexFunc(g.restrictions.all, func(r *restriction) bool { return r.reference() == reference })
		switch {
		case at >= 0:
			set.all = append(set.all, g.restrictions.all[at])
		case g.isLost:
			assumed := &restriction{Restriction{Match: reference.Match, Name: reference.Name, HadItem: true}, -1}
			g.restrictions.all = append(g.restrictions.all, assumed)
			set.all = append(set.all, assumed)
		case holder != nil: // the rule was edited under an older release
			set.all = append(set.all, g.RestrictionsOf(*holder).all...)
		}
	}
	return set
}
