package inventory

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/access"
	"github.com/serialspan/serialspan/bridge/publish/internal/ruleset"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

// accessProblems lists the empty allow lists, and the sticks that a rule has stopped matching or matches
// by accident.
func (v *Inventory) accessProblems() (all []problem.Problem) {
	for at, rule := range v.guard.Rules() {
		switch key := ruleset.RuleKey(at) + ".allow"; {
		case rule.IsEmptied:
			all = append(all, problem.Problem{
				Code:   problem.RuleAllowEmptied,
				Object: key,
				Cause:  "the list has become empty, so nobody may open " + v.devicesOf(at),
				Next:   "list a host, or set allow: none to keep it closed, or allow: all to open it",
			})
		case rule.InForce.Access == profile.AccessEmpty && access.HasDefaultAllow(v.policy.Policy):
			all = append(all, problem.Problem{
				Code:   problem.NoteEmptyAllow,
				Object: key,
				Cause:  "the list has always been empty, so " + access.DefaultAllowKey + " controls who may open " + v.devicesOf(at),
				Next:   "delete the key, or set allow: all or allow: none",
			})
		case rule.InForce.Access == profile.AccessEmpty:
			all = append(all, problem.Problem{
				Code:   problem.NoteEmptyAllow,
				Object: key,
				Cause:  "the list has always been empty, so every member may open " + v.devicesOf(at),
				Next:   "set allow: all or allow: none",
			})
		}
	}

	for _, k := range slices.Sorted(maps.Keys(v.sticks)) {
		s := v.sticks[k]
		if !s.isPluggedIn() {
			continue
		}
		stray := v.strayProblem(s)
		if slices.ContainsFunc(all, func(p problem.Problem) bool { return p.Subject == stray.Subject }) {
			stray.Subject = "" // each stick needs its own rule, so one such problem must not hide another
		}
		all = append(all, v.caughtProblem(s), stray, v.kindProblem(s), v.unaskedNote(s))
	}
	return slices.DeleteFunc(all, problem.Problem.IsZero)
}

// devicesOf names the devices of a rule, for use in a message.
func (v *Inventory) devicesOf(rule int) string {
	var names []string
	for _, s := range v.sticks {
		if s.isPublished && s.Name != "" && v.ruleOf(s) == rule {
			names = append(names, strconv.Quote(s.Name))
		}
	}
	slices.Sort(names)
	if len(names) == 0 || len(names) > 3 {
		return "the rule's devices"
	}
	return strings.Join(names, " and ")
}

// strayProblem returns the problem of a stick that a rule still restricts, although that rule no longer applies to
// the stick.
func (v *Inventory) strayProblem(s *stick) problem.Problem {
	at := v.ruleOf(s)
	restricting := slices.DeleteFunc(v.guard.RestrictingRules(s.Candidate), func(rule int) bool { return rule == at })
	if len(restricting) == 0 {
		return problem.Problem{}
	}
	if !s.isPublished && (s.Hardware.VID == "" || v.policy.ChoiceOf(s.Candidate) >= 0) {
		return problem.Problem{}
	}

	restrictingRule := v.guard.Rules()[restricting[0]].InForce
	var own profile.Rule
	cause := "no longer matches it"
	if at >= 0 {
		own = v.policy.Rules[at]
	}
	inForce := s.access.Lists
	if restrictingRule.Match.Matches(s.Candidate) {
		if own.IsRestricted() && inForce.HasSameAccess(own.Within(own)) {
			return problem.Problem{} // an earlier rule is stricter
		}
		cause = "an earlier rule now matches it"
	}

	return problem.Problem{
		Code: problem.RuleLostStick, Object: "port " + s.Path, Subject: problem.OfRule(restricting[0]),
		Cause: ruleset.RuleKey(restricting[0]) + " restricted this stick, but " + cause + ", so the rule's allow list still applies to it",
		Next: "update the stick's rule with the following match and an allow list (all lifts the restriction), " +
			"or put this rule first: " + v.hardwareRule(s, inForce),
	}
}

// caughtProblem returns the problem of a stick whose rule has caught it and would have opened it to more hosts.
func (v *Inventory) caughtProblem(s *stick) problem.Problem {
	if !s.access.IsCapped || !s.isPublished {
		return problem.Problem{}
	}
	rule := v.guard.Rules()[s.access.Rule]
	next := "tty numbers can change, so replace the rule's match with "
	if rule.First != (profile.Match{}) {
		next += rule.First.YAML() + " for its first stick, or with "
	}
	return problem.Problem{
		Code: problem.RuleCaughtStick, Object: ruleset.RuleKey(s.access.Rule),
		Cause: rule.InForce.Match.Path + " has pointed to different sticks or USB ports, so the rule cannot give more hosts access to the current one",
		Next:  next + v.factsOf(s).ID().YAML() + " if it is meant for the current stick",
	}
}

// hardwareRule returns the text of an item of devices.rules that matches only s, with the given allow lists.
// The item takes the name from the restricting rule only if that rule has matched no other stick. Otherwise the
// name might be meant for the other stick.
func (v *Inventory) hardwareRule(s *stick, lists profile.Rule) string {
	list := func(nodes []identity.NodeID) string { return "[" + cmp.Or(nodeList(nodes), "none") + "]" }
	choice := profile.Choice{Match: profile.MatchOf(s.Candidate, v.byPort(s.Candidate))}
	if restricting := v.guard.RestrictingRules(s.Candidate); len(restricting) == 1 && v.guard.Rules()[restricting[0]].Sticks == 1 {
		choice.Name = v.guard.Rules()[restricting[0]].InForce.Name
	}
	text := strings.TrimSuffix(choice.Rule(), "}") + ", allow: " + list(lists.Allow)
	switch {
	case lists.AllMayRead:
		text += ", allow_read: all"
	case len(lists.AllowRead) > 0:
		text += ", allow_read: " + list(lists.AllowRead)
	}
	return text + "}"
}

// kindProblem returns a problem if s is a known radio stick, and a rule for a different kind of device
// matches its path.
func (v *Inventory) kindProblem(s *stick) problem.Problem {
	at := v.ruleOf(s)
	if at < 0 || !s.isPublished {
		return problem.Problem{}
	}
	rule := v.policy.Rules[at]
	if !rule.Match.OnlyPath() || strings.HasPrefix(rule.Match.Path, access.ByIDFolder) {
		return problem.Problem{}
	}

	known, ok := profile.Find(v.policy.Profiles, s.Candidate)
	if !ok || !ruleset.IsRadioKind(known.Kind) {
		return problem.Problem{}
	}
	meant := v.purposeOf(rule, known.Kind)
	if meant == known.Kind {
		return problem.Problem{}
	}

	return problem.Problem{
		Code: problem.RuleWrongKind, Object: ruleset.RuleKey(at),
		Cause: "the rule is for a " + meant + " device, but " + rule.Match.Path + " is a " + known.Kind + " stick (" + cmp.Or(known.Title, known.Name) + ")",
		Next: "tty numbers can change, so match the device by the IDs that `serialspan ports --json` shows, which for this stick are " +
			profile.MatchOf(s.Candidate, v.byPort(s.Candidate)).YAML(),
	}
}

// purposeOf returns the kind of device that a rule is meant for, judging by its protocol, kind, profile or name.
// If the rule gives no hint, purposeOf returns its argument found.
func (v *Inventory) purposeOf(rule profile.Rule, found string) string {
	if declared := cmp.Or(string(rule.Protocol), rule.Kind); declared != "" {
		return declared
	}
	if at := slices.IndexFunc(v.policy.Profiles, func(p profile.Profile) bool { return p.Name == rule.Profile }); at >= 0 {
		return v.policy.Profiles[at].Kind
	}
	words := strings.FieldsFunc(strings.ToLower(rule.Name), func(r rune) bool { return r < 'a' || r > 'z' })
	if at := slices.IndexFunc(words, ruleset.IsRadioKind); at >= 0 && !slices.Contains(words, found) {
		return words[at]
	}
	return found
}

// shownAccess returns the access in the form that the list of ports uses.
func shownAccess(a access.Access) client.PortAccess {
	switch by := strings.Join(a.By, ", "); {
	case by == "":
		return client.PortAccess{}
	case !a.Lists.IsRestricted():
		return client.PortAccess{Allow: "all", By: by}
	case a.Lists.AllMayRead:
		return client.PortAccess{Allow: cmp.Or(nodeList(a.Lists.Allow), "none"), AllowRead: "all", By: by}
	default:
		return client.PortAccess{Allow: cmp.Or(nodeList(a.Lists.Allow), "none"), AllowRead: nodeList(a.Lists.AllowRead), By: by}
	}
}

// nodeList returns the NodeIDs with commas between them.
func nodeList(nodes []identity.NodeID) string {
	var words []string
	for _, node := range nodes {
		words = append(words, node.String())
	}
	return strings.Join(words, ", ")
}
