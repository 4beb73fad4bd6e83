package access

import (
	"slices"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/ruleset"
)

// Config configures a Guard. Restrictions, RestrictionsLost, TTYRules and TTYRulesLost have the same meaning as in
// publish.Config.
type Config struct {
	// Policy must be set. The Guard only reads it. Call Guard.UpdateRules after each change of its rules.
	Policy *ruleset.Set

	Restrictions     []Restriction
	RestrictionsLost bool
	TTYRules         TTYRules
	TTYRulesLost     bool
}

// Guard decides who may use each stick of a host, and remembers what it needs for that. It is not safe for
// concurrent use.
//
// Each list of sticks that it is given must be complete, including the unplugged ones, and always sorted in the same way.
type Guard struct {
	policy       *ruleset.Set
	restrictions *restrictions
	ttys         *ttyGuard
	isLost       bool // Config.RestrictionsLost is set, and Update has not run yet
}

// New returns a Guard with the saved state. sticks lists those that the previous process has saved.
func New(config Config, sticks []Stick) *Guard {
	g := &Guard{policy: config.Policy, restrictions: newRestrictions(config.Restrictions), ttys: newTTYGuard(config), isLost: config.RestrictionsLost}
	g.ttys.adoptNames(onUSB(sticks))
	return g
}

// Saved returns a copy of the state to store.
func (g *Guard) Saved() ([]Restriction, TTYRules) { return g.restrictions.saved(), g.ttys.saved() }

// UpdateRules matches the remembered restrictions to the policy's current rules.
func (g *Guard) UpdateRules() { g.restrictions.updateRules(g.policy.Rules) }

// RecordUnplugged records the rules of the unplugged sticks. Call it before a new listing changes the sticks,
// because a stick may return at a tty that its rule does not match.
func (g *Guard) RecordUnplugged(sticks []Stick) {
	g.recordRestricted(slices.DeleteFunc(slices.Clone(sticks), func(s Stick) bool { return s.IsPluggedIn }))
}

// Update records which rules match which sticks. Call it after each listing, and before Of. here lists the ports that
// are plugged in, and byPort returns Stick.ByPort for one of them.
func (g *Guard) Update(sticks []Stick, here []profile.Candidate, byPort func(profile.Candidate) bool) {
	if g.isLost {
		g.isLost = false
		g.assumeRestricted(sticks)
	}
	g.restrictions.locate(here, byPort)
	g.recordRestricted(sticks)
	g.ttys.update(onUSB(sticks))
}

// recordRestricted records which rule applies to each of the sticks, even to an unplugged one. This way, the saved
// names show which rule a stick had at a time when no restrictions were saved.
func (g *Guard) recordRestricted(sticks []Stick) {
	if len(g.restrictions.all) == 0 {
		return
	}

	for _, s := range sticks {
		at := g.policy.RuleFor(s.ForRules)
		if at < 0 {
			continue
		}

		rule := g.restrictions.rule(at)
		isOnlyMatch := s.IsOnlyMatchOf(rule.Match)
		if !s.IsPluggedIn && rule.Match.Path != s.RulePath && !isOnlyMatch {
			continue // its path rule was edited, and the stick may not match the next rule when it returns
		}

		g.restrictions.add(at, s.Candidate)
		decidesAccess := rule.IsRestricted() || rule.Access == profile.AccessAll
		if decidesAccess && isOnlyMatch && !s.MayAppear { // it might appear at a tty that an earlier rule matches
			g.restrictions.release(at, s.Candidate)
		}
	}
}

// assumeRestricted replaces lost restrictions with the worst case. It assumes that each empty allow list
// once had an item. It also assumes that each rule with a path or a port has matched every USB stick
// that fits the rest of the rule.
func (g *Guard) assumeRestricted(sticks []Stick) {
	for _, r := range g.restrictions.all {
		r.HadItem = true
		rest := r.Match
		rest.Path = ""
		rest.Port = ""
		isOnlyMatch := func(s Stick) bool {
			return r.Match.Path != "" && g.policy.RuleFor(s.ForRules) == r.rule && s.IsOnlyMatchOf(r.Match)
		}
		if rest == r.Match || profile.IsGateway(r.Match.Path) || slices.ContainsFunc(sticks, isOnlyMatch) {
			continue
		}
		for _, s := range onUSB(sticks) {
			if rest == (profile.Match{}) || rest.Matches(s.Candidate) {
				g.restrictions.add(r.rule, s.Candidate)
			}
		}
	}
}

// RestrictingRules returns the indexes of the current rules that restrict c because they have matched
// it, in ascending order.
func (g *Guard) RestrictingRules(c profile.Candidate) []int {
	return g.restrictions.restrictingRules(c)
}

// RuleState is what a Guard knows about one rule.
type RuleState struct {
	InForce   profile.Rule  // the rule; if IsEmptied is set, it admits nobody
	IsEmptied bool          // its allow list is empty now, but once had an item
	Sticks    int           // how many sticks it restricts
	First     profile.Match // if it matches a tty number, the first stick that it matched; otherwise, or if unknown, zero
}

// Rules returns the state of each rule, by index. It is empty before the first UpdateRules.
func (g *Guard) Rules() []RuleState {
	all := make([]RuleState, len(g.restrictions.rules))
	for at := range all {
		all[at] = RuleState{InForce: g.restrictions.rule(at), IsEmptied: g.restrictions.isEmptied(at), First: g.ttys.rules[at].First}
		if r := g.restrictions.byRule[at]; r != nil {
			all[at].Sticks = len(r.Sticks)
		}
	}
	return all
}
