package inventory

import (
	"maps"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/ruleset"
	"github.com/serialspan/serialspan/mesh/problem"
)

// TTYRules is what a host remembers about its rules that match a USB stick by tty number, such as
// /dev/ttyUSB0. After a reboot, such a rule can match a different stick that the host already knows. The
// rule has then caught that stick, and may only narrow its access. Callers store the value as JSON. Each
// stick is identified by its profile.MatchOf.
//
// Package publish has an alias for it, so its exported fields and methods are public API.
type TTYRules struct {
	Rules  []ttyRule    `json:"rules,omitempty"`
	Sticks []knownStick `json:"sticks,omitempty"` // includes sticks without a name; oldest first
}

// ttyRule is a rule that has matched a USB stick by its tty number.
type ttyRule struct {
	Match   profile.Match `json:"match"`
	Name    string        `json:"name,omitempty"`
	First   profile.Match `json:"first,omitzero"`    // the first stick that the rule matched; zero if unknown
	Removed bool          `json:"removed,omitempty"` // the rule is no longer in the policy, but may come back
}

// knownStick is a USB stick that this host has seen.
type knownStick struct {
	ID profile.Match `json:"id"`
	// OnlyAt is the path in the stick's rule, if the stick has only ever been seen under that rule. The
	// stick may be a replacement for the rule's first stick, so it does not count as caught by that
	// rule.
	OnlyAt string `json:"only_at,omitempty"`
	// MovedAt is the path in the rule under which the stick first appeared. It stays set as long as
	// mayBeMovedFirst is true. Unlike OnlyAt, it survives a USB glitch that gives the stick a different
	// tty. Once cleared, it is never set again.
	MovedAt string `json:"moved_at,omitempty"`
}

// ttyGuard maintains TTYRules. It is not safe for concurrent use.
type ttyGuard struct {
	rules   map[int]ttyRule // by index in the policy
	removed []ttyRule       // newest first; holds all saved rules until the first updateRules
	sticks  []knownStick
}

func newTTYGuard(saved TTYRules) *ttyGuard {
	return &ttyGuard{removed: slices.Clone(saved.Rules), sticks: slices.Clone(saved.Sticks)}
}

// saved returns a copy of the state to store. It is empty on a host without rules that match a tty number.
func (g *ttyGuard) saved() (all TTYRules) {
	for _, at := range slices.Sorted(maps.Keys(g.rules)) {
		all.Rules = append(all.Rules, g.rules[at])
	}
	all.Rules = append(all.Rules, g.removed...)
	if len(all.Rules) > 0 {
		all.Sticks = slices.Clone(g.sticks)
	}
	return all
}

// updateRules matches the remembered rules to the current ones. A rule keeps its identity until its path
// is edited.
func (g *ttyGuard) updateRules(rules []profile.Rule) {
	isUnchanged := func(was ttyRule, now profile.Rule) bool { return was.Match == now.Match && was.Name == now.Name }
	isEdited := func(was ttyRule, now profile.Rule) bool {
		if was.Removed || was.Match.Path != now.Match.Path {
			return false
		}
		// If two rules swap their paths, each is a new rule.
		hasMoved := func(r profile.Rule) bool { return r.Name != "" && r.Name == was.Name && r.Match.Path != "" }
		return was.Name == now.Name || !slices.ContainsFunc(rules, hasMoved)
	}

	left := g.saved().Rules
	g.rules = map[int]ttyRule{}
	for _, isSame := range []func(ttyRule, profile.Rule) bool{isUnchanged, isEdited} {
		for at, now := range rules {
			i := slices.IndexFunc(left, func(was ttyRule) bool { return isSame(was, now) })
			if _, isFound := g.rules[at]; i >= 0 && !isFound {
				g.rules[at] = ttyRule{Match: now.Match, Name: now.Name, First: left[i].First}
				left = slices.Delete(left, i, i+1)
			}
		}
	}

	for i := range left {
		left[i].Removed = true
	}
	g.removed = left[:min(len(left), maxRemoved)]
}

// adoptNames uses the saved names to fill in what TTYRules lacks, for example after an upgrade from
// 0.4.0. This must happen before the first listing, because the upgrade may come with a reboot.
func (g *ttyGuard) adoptNames(v *Inventory) {
	g.updateRules(v.policy.Rules)
	for _, s := range v.usbSticks() {
		if id := v.idOf(s); g.find(id) == nil {
			g.sticks = append(g.sticks, knownStick{ID: id})
		}
		if at := v.ruleOf(s); g.isNewRule(v, at, s) {
			rule := v.policy.Rules[at]
			g.rules[at] = ttyRule{Match: rule.Match, Name: rule.Name, First: v.savedFirst(rule.Match)}
		}
	}
}

// savedFirst returns the first stick that a rule matched, judging by the saved names and restrictions.
// It returns zero if the rule may already have caught a wrong stick.
func (v *Inventory) savedFirst(rule profile.Match) profile.Match {
	matched := slices.DeleteFunc(v.usbSticks(), func(s *stick) bool { return !rule.Matches(s.forRules()) })
	if len(matched) != 1 || v.config.TTYRulesLost {
		return profile.Match{}
	}
	return v.asFirst(rule, matched[0])
}

// asFirst returns the ID of s, or zero if the saved restrictions show that the rule has matched a different stick
// before. A stick that was replaced has left the inventory, and does not count.
func (v *Inventory) asFirst(rule profile.Match, s *stick) profile.Match {
	at := slices.IndexFunc(v.config.Restrictions, func(r Restriction) bool { return r.Match == rule })
	if at < 0 {
		return v.idOf(s)
	}
	for _, earlier := range v.config.Restrictions[at].Sticks {
		isEarlier := func(o *stick) bool { return earlier.is(restrictedStickOf(o.Candidate)) }
		if isEarlier(s) {
			break
		}
		if slices.ContainsFunc(v.usbSticks(), isEarlier) {
			return profile.Match{}
		}
	}
	return v.idOf(s)
}

// update records the sticks that are plugged in, and their rules.
func (g *ttyGuard) update(v *Inventory) {
	g.updateRules(v.policy.Rules)
	sticks := slices.DeleteFunc(v.usbSticks(), func(s *stick) bool { return !s.isPluggedIn() })
	here := map[profile.Match]bool{}
	for _, s := range sticks {
		here[v.idOf(s)] = true
	}

	for _, s := range sticks {
		at, id := v.ruleOf(s), v.idOf(s)
		if g.isNewRule(v, at, s) {
			now := v.policy.Rules[at]
			g.rules[at] = ttyRule{Match: now.Match, Name: now.Name, First: v.asFirst(now.Match, s)}
		}

		rule := g.rules[at] // zero for any other kind of rule
		// Without a unique serial number, a new stick may be a missing one that was moved to a different USB port.
		mayHaveMoved := func(k knownStick) bool {
			serialFits := k.ID.Serial == "" || k.ID.Serial == s.Hardware.Serial
			isSameModel := k.ID.VID == id.VID && k.ID.PID == id.PID && serialFits
			return isSameModel && !here[k.ID] && !rule.isMeantFor(k)
		}
		switch known := g.find(id); {
		case known == nil && v.byPort(s.Candidate) && slices.ContainsFunc(g.sticks, mayHaveMoved):
			g.sticks = append(g.sticks, knownStick{ID: id})
		case known == nil:
			g.sticks = append(g.sticks, knownStick{ID: id, OnlyAt: rule.Match.Path, MovedAt: rule.Match.Path})
		case known.OnlyAt != rule.Match.Path:
			known.OnlyAt = ""
		}
	}

	for _, s := range sticks {
		known := g.find(v.idOf(s))
		isStillMoved := func(r ttyRule) bool { return r.Match.Path == known.MovedAt && g.mayBeMovedFirst(v, r, s, here) }
		if !slices.ContainsFunc(slices.Collect(maps.Values(g.rules)), isStillMoved) {
			known.MovedAt = ""
		}
	}

	for _, rule := range g.rules {
		for i, k := range g.sticks {
			if k.MovedAt == rule.Match.Path && here[rule.First] { // the first stick is plugged in, so k may be a separate stick
				g.sticks[i].MovedAt = ""
			}
		}
	}

	g.dropOldest(v)
}

// mayBeMovedFirst reports whether s looks like the rule's first stick in a different USB port, with no
// sign that it is a separate device. here holds the IDs of the sticks that are plugged in.
func (g *ttyGuard) mayBeMovedFirst(v *Inventory, rule ttyRule, s *stick, here map[profile.Match]bool) bool {
	const digits = "0123456789"
	id := v.idOf(s)
	differsOnlyInPort := func(other profile.Match) bool {
		moved := id
		moved.Port = other.Port
		return other != id && other == moved
	}
	isTwin := func(k knownStick) bool { return differsOnlyInPort(k.ID) && (here[k.ID] || !rule.isMeantFor(k)) }
	takesTTY := func(o *stick) bool { return o != s && o.isPluggedIn() && o.Path == rule.Match.Path }
	isOwnRule := func(r profile.Rule) bool {
		// A rule for a different number may have been written for s while the agent was stopped.
		isOtherNumber := strings.TrimRight(r.Match.Path, digits) == strings.TrimRight(rule.Match.Path, digits)
		return r.Match != rule.Match && (isOtherNumber || r.Match.Matches(s.forRules()))
	}
	hasRival := slices.ContainsFunc(g.sticks, isTwin) || slices.ContainsFunc(v.usbSticks(), takesTTY)
	hasOwnSettings := v.policy.ChoiceOf(s.Candidate) >= 0 || slices.ContainsFunc(v.policy.Rules, isOwnRule)
	return differsOnlyInPort(rule.First) && !hasRival && !hasOwnSettings
}

// dropOldest limits the number of known sticks, for benches that test many boards. It keeps the sticks
// that are still in the inventory.
func (g *ttyGuard) dropOldest(v *Inventory) {
	excess := len(g.sticks) - 2*maxSticks
	g.sticks = slices.DeleteFunc(g.sticks, func(k knownStick) bool {
		if excess <= 0 || slices.ContainsFunc(v.usbSticks(), func(s *stick) bool { return v.idOf(s) == k.ID }) {
			return false
		}
		excess--
		return true
	})
}

// isNewRule reports whether the rule with index at, which applies to s, matches a tty number and is not
// recorded yet.
func (g *ttyGuard) isNewRule(v *Inventory, at int, s *stick) bool {
	_, isRecorded := g.rules[at]
	return at >= 0 && !isRecorded && v.policy.Rules[at].Match.Path == s.Path
}

func (g *ttyGuard) find(id profile.Match) *knownStick {
	if i := slices.IndexFunc(g.sticks, func(k knownStick) bool { return k.ID == id }); i >= 0 {
		return &g.sticks[i]
	}
	return nil
}

func (r ttyRule) isMeantFor(k knownStick) bool { return k.ID == r.First || k.OnlyAt == r.Match.Path }

// hasCaught reports whether the rule with index at matches s only because tty numbers have changed.
func (g *ttyGuard) hasCaught(v *Inventory, at int, s *stick) bool {
	rule, ok := g.rules[at]
	if !ok || v.selectsOnly(rule.Match, s.Candidate) {
		return false
	}
	known := g.find(v.idOf(s))
	return known == nil || (!rule.isMeantFor(*known) && known.MovedAt != rule.Match.Path)
}

// caughtProblem returns the problem of a stick whose rule has caught it and would have opened it to more hosts.
func (g *ttyGuard) caughtProblem(v *Inventory, s *stick) problem.Problem {
	if !s.access.isCapped || !s.isPublished {
		return problem.Problem{}
	}
	rule := g.rules[s.access.rule]
	next := "tty numbers can change, so replace the rule's match with "
	if rule.First != (profile.Match{}) {
		next += rule.First.YAML() + " for its first stick, or with "
	}
	return problem.Problem{
		Code: problem.RuleCaughtStick, Object: ruleset.RuleKey(s.access.rule),
		Cause: rule.Match.Path + " has pointed to different sticks or USB ports, so the rule cannot give more hosts access to the current one",
		Next:  next + v.idOf(s).YAML() + " if it is meant for the current stick",
	}
}

// usbSticks returns the USB sticks of the inventory, including unplugged ones, in the order of their keys.
func (v *Inventory) usbSticks() (all []*stick) {
	for _, k := range slices.Sorted(maps.Keys(v.sticks)) {
		if s := v.sticks[k]; s.Hardware.VID != "" {
			all = append(all, s)
		}
	}
	return all
}

func (v *Inventory) idOf(s *stick) profile.Match {
	return profile.MatchOf(s.Candidate, v.byPort(s.Candidate))
}
