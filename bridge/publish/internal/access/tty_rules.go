package access

import (
	"maps"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/ruleset"
)

// TTYRules is what a host remembers about its rules that match a USB stick by tty number, such as
// /dev/ttyUSB0. After a reboot, such a rule can match a different stick that the host already knows. The
// rule has then caught that stick, and may only narrow its access. Callers store the value as JSON. Each
// stick is identified by its Stick.ID.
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

// ttyGuard maintains TTYRules. The argument usb of its methods lists all USB sticks of the host, including
// unplugged ones. It is not safe for concurrent use.
type ttyGuard struct {
	policy            *ruleset.Set
	savedRestrictions []Restriction // as they were at the start
	isLost            bool          // Config.TTYRulesLost

	rules   map[int]ttyRule // by index in the policy
	removed []ttyRule       // newest first; holds all saved rules until the first updateRules
	sticks  []knownStick
}

func newTTYGuard(config Config) *ttyGuard {
	return &ttyGuard{
		policy: config.Policy, savedRestrictions: config.Restrictions, isLost: config.TTYRulesLost,
		removed: slices.Clone(config.TTYRules.Rules), sticks: slices.Clone(config.TTYRules.Sticks),
	}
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
func (g *ttyGuard) adoptNames(usb []Stick) {
	g.updateRules(g.policy.Rules)
	for _, s := range usb {
		if id := s.ID(); g.find(id) == nil {
			g.sticks = append(g.sticks, knownStick{ID: id})
		}
		if at := g.policy.RuleFor(s.ForRules); g.isNewRule(at, s) {
			rule := g.policy.Rules[at]
			g.rules[at] = ttyRule{Match: rule.Match, Name: rule.Name, First: g.savedFirst(rule.Match, usb)}
		}
	}
}

// savedFirst returns the first stick that a rule matched, judging by the saved names and restrictions.
// It returns zero if the rule may already have caught a wrong stick.
func (g *ttyGuard) savedFirst(rule profile.Match, usb []Stick) profile.Match {
	matched := slices.DeleteFunc(slices.Clone(usb), func(s Stick) bool { return !g.policy.Matches(rule, s.ForRules) })
	if len(matched) != 1 || g.isLost {
		return profile.Match{}
	}
	return g.asFirst(rule, matched[0], usb)
}

// asFirst returns the ID of s, or zero if the saved restrictions show that the rule has matched a different stick
// before. A stick that was replaced has left the inventory, and does not count.
func (g *ttyGuard) asFirst(rule profile.Match, s Stick, usb []Stick) profile.Match {
	at := slices.IndexFunc(g.savedRestrictions, func(r Restriction) bool { return r.Match == rule })
	if at < 0 {
		return s.ID()
	}
	for _, earlier := range g.savedRestrictions[at].Sticks {
		isEarlier := func(o Stick) bool { return earlier.is(restrictedStickOf(o.Candidate)) }
		if isEarlier(s) {
			break
		}
		if slices.ContainsFunc(usb, isEarlier) {
			return profile.Match{}
		}
	}
	return s.ID()
}

// update records the sticks that are plugged in, and their rules.
func (g *ttyGuard) update(usb []Stick) {
	g.updateRules(g.policy.Rules)
	sticks := slices.DeleteFunc(slices.Clone(usb), func(s Stick) bool { return !s.IsPluggedIn })
	here := map[profile.Match]bool{}
	for _, s := range sticks {
		here[s.ID()] = true
	}

	for _, s := range sticks {
		at, id := g.policy.RuleFor(s.ForRules), s.ID()
		if g.isNewRule(at, s) {
			now := g.policy.Rules[at]
			g.rules[at] = ttyRule{Match: now.Match, Name: now.Name, First: g.asFirst(now.Match, s, usb)}
		}

		rule := g.rules[at] // zero for any other kind of rule
		// Without a unique serial number, a new stick may be a missing one that was moved to a different USB port.
		mayHaveMoved := func(k knownStick) bool {
			serialFits := k.ID.Serial == "" || k.ID.Serial == s.Hardware.Serial
			isSameModel := k.ID.VID == id.VID && k.ID.PID == id.PID && serialFits
			return isSameModel && !here[k.ID] && !rule.isMeantFor(k)
		}
		switch known := g.find(id); {
		case known == nil && s.ByPort && slices.ContainsFunc(g.sticks, mayHaveMoved):
			g.sticks = append(g.sticks, knownStick{ID: id})
		case known == nil:
			g.sticks = append(g.sticks, knownStick{ID: id, OnlyAt: rule.Match.Path, MovedAt: rule.Match.Path})
		case known.OnlyAt != rule.Match.Path:
			known.OnlyAt = ""
		}
	}

	for _, s := range sticks {
		known := g.find(s.ID())
		isStillMoved := func(r ttyRule) bool { return r.Match.Path == known.MovedAt && g.mayBeMovedFirst(r, s, usb, here) }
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

	g.dropOldest(usb)
}

// mayBeMovedFirst reports whether s looks like the rule's first stick in a different USB port, with no
// sign that it is a separate device. here holds the IDs of the sticks that are plugged in.
func (g *ttyGuard) mayBeMovedFirst(rule ttyRule, s Stick, usb []Stick, here map[profile.Match]bool) bool {
	const digits = "0123456789"
	id := s.ID()
	differsOnlyInPort := func(other profile.Match) bool {
		moved := id
		moved.Port = other.Port
		return other != id && other == moved
	}
	isTwin := func(k knownStick) bool { return differsOnlyInPort(k.ID) && (here[k.ID] || !rule.isMeantFor(k)) }
	takesTTY := func(o Stick) bool { return o != s && o.IsPluggedIn && o.Path == rule.Match.Path }
	isOwnRule := func(r profile.Rule) bool {
		// A rule for a different number may have been written for s while the agent was stopped.
		isOtherNumber := strings.TrimRight(r.Match.Path, digits) == strings.TrimRight(rule.Match.Path, digits)
		return r.Match != rule.Match && (isOtherNumber || g.policy.Matches(r.Match, s.ForRules))
	}
	hasRival := slices.ContainsFunc(g.sticks, isTwin) || slices.ContainsFunc(usb, takesTTY)
	hasOwnSettings := g.policy.ChoiceOf(s.Candidate) >= 0 || slices.ContainsFunc(g.policy.Rules, isOwnRule)
	return differsOnlyInPort(rule.First) && !hasRival && !hasOwnSettings
}

// dropOldest limits the number of known sticks, for benches that test many boards. It keeps the sticks
// that are still in the inventory.
func (g *ttyGuard) dropOldest(usb []Stick) {
	excess := len(g.sticks) - maxSticks
	g.sticks = slices.DeleteFunc(g.sticks, func(k knownStick) bool {
		if excess <= 0 || slices.ContainsFunc(usb, func(s Stick) bool { return s.ID() == k.ID }) {
			return false
		}
		excess--
		return true
	})
}

// isNewRule reports whether the rule with index at, which applies to s, matches a tty number and is not
// recorded yet.
func (g *ttyGuard) isNewRule(at int, s Stick) bool {
	_, isRecorded := g.rules[at]
	return at >= 0 && !isRecorded && g.policy.Rules[at].Match.Path == s.Path
}

func (g *ttyGuard) find(id profile.Match) *knownStick {
	if i := slices.IndexFunc(g.sticks, func(k knownStick) bool { return k.ID == id }); i >= 0 {
		return &g.sticks[i]
	}
	return nil
}

func (r ttyRule) isMeantFor(k knownStick) bool { return k.ID == r.First || k.OnlyAt == r.Match.Path }

// hasCaught reports whether the rule with index at matches s only because tty numbers have changed.
func (g *ttyGuard) hasCaught(at int, s Stick) bool {
	rule, ok := g.rules[at]
	if !ok || s.IsOnlyMatchOf(rule.Match) {
		return false
	}
	known := g.find(s.ID())
	return known == nil || (!rule.isMeantFor(*known) && known.MovedAt != rule.Match.Path)
}
