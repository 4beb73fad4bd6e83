package inventory

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/device"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/ruleset"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

// ruleOf returns the index of the rule that applies to a stick, or -1 if there is none.
func (v *Inventory) ruleOf(s *stick) int { return v.policy.RuleFor(s.forRules()) }

// forRules returns the candidate against which the rules are matched. For an unplugged stick, the path
// is that of its last rule, because another stick may have its tty now. The same applies to a board in
// its bootloader, which may have a different tty and different links.
func (s *stick) forRules() profile.Candidate {
	c := s.Candidate
	if !s.isPluggedIn() || s.bootloader.Path != "" {
		c.Path = s.RulePath
	}
	return c
}

// updateRestrictions records which rules restrict which sticks. here lists the ports that are plugged in.
func (v *Inventory) updateRestrictions(here []profile.Candidate) {
	if v.config.RestrictionsLost {
		v.config.RestrictionsLost = false
		v.assumeRestricted()
	}
	v.restrictions.locate(here, v.byPort)
	v.recordRestricted(func(*stick) bool { return true })
}

// recordRestricted records in v.restrictions which rule applies to each stick that include selects. It
// covers unplugged sticks too. This way, the saved names show which rule a stick had at a time when no
// restrictions were saved.
func (v *Inventory) recordRestricted(include func(*stick) bool) {
	if len(v.restrictions.all) == 0 {
		return
	}

	for _, k := range slices.Sorted(maps.Keys(v.sticks)) {
		s := v.sticks[k]
		at := v.ruleOf(s)
		if at < 0 || !include(s) {
			continue
		}

		rule := v.restrictions.rule(at)
		isOnlyMatch := v.selectsOnly(rule.Match, s.Candidate)
		if !s.isPluggedIn() && rule.Match.Path != s.RulePath && !isOnlyMatch {
			continue // its path rule was edited, and the stick may not match the next rule when it returns
		}

		v.restrictions.add(at, s.Candidate)
		mayAppear := s.unseen && !v.isSettled() // the stick may still appear at a tty that an earlier rule matches
		decidesAccess := rule.IsRestricted() || rule.Access == profile.AccessAll
		if decidesAccess && isOnlyMatch && !mayAppear {
			v.restrictions.release(at, s.Candidate)
		}
	}
}

// selectsOnly reports whether m is so specific that it cannot match another stick by accident. m must match c.
func (v *Inventory) selectsOnly(m profile.Match, c profile.Candidate) bool {
	switch {
	case c.Hardware.VID == "":
		return m.Path != ""
	case v.byPort(c):
		return m.Port != "" && m.PID != ""
	}
	return m.Serial != "" || strings.HasPrefix(m.Path, byIDFolder)
}

// byIDFolder is the directory of the udev links that are named after the hardware.
const byIDFolder = "/dev/serial/by-id/"

// assumeRestricted replaces lost restrictions with the worst case. It assumes that each empty allow list
// once had an item. It also assumes that each rule with a path or a port has matched every USB stick
// that fits the rest of the rule.
func (v *Inventory) assumeRestricted() {
	sticks := slices.Sorted(maps.Keys(v.sticks))
	for _, r := range v.restrictions.all {
		r.HadItem = true
		rest := r.Match
		rest.Path = ""
		rest.Port = ""
		isOnlyMatch := func(k string) bool {
			return r.Match.Path != "" && v.ruleOf(v.sticks[k]) == r.rule && v.selectsOnly(r.Match, v.sticks[k].Candidate)
		}
		if rest == r.Match || profile.IsGateway(r.Match.Path) || slices.ContainsFunc(sticks, isOnlyMatch) {
			continue
		}
		for _, k := range sticks {
			if c := v.sticks[k].Candidate; c.Hardware.VID != "" && (rest == profile.Match{} || rest.Matches(c)) {
				v.restrictions.add(r.rule, c)
			}
		}
	}
}

// defaultAllowKey is the key of Policy.DefaultAllow in the configuration.
const defaultAllowKey = "devices.default_allow"

// access says who may use a stick. The zero value allows all members.
type access struct {
	lists profile.Rule // only the access fields of this rule are used
	by    []string     // the configuration keys that determine the access
	rule  int          // index of the stick's rule in restrictions.rules, or -1 if it has none

	// isCapped is true if lists admits fewer hosts than the rule does, because the rule has caught the
	// stick by its tty number.
	isCapped bool

	limit device.Limit // explains a refusal that does not follow from the stick's own rule
}

// hasDefaultAllow reports whether the policy has a default for devices without an allow list.
func hasDefaultAllow(p profile.Policy) bool {
	return profile.Rule{Allow: p.DefaultAllow, Access: p.DefaultAccess}.HasAllow()
}

// accessOf returns who may use a stick. If its rule matches it only because tty numbers have changed,
// the result is limited to the access that the stick would have at any other tty.
func (v *Inventory) accessOf(s *stick) access {
	a := v.accessUnder(v.ruleOf(s), s)
	if !v.ttyGuard.hasCaught(v, a.rule, s) {
		return a
	}
	tty := v.policy.Rules[a.rule].Match.Path
	next := slices.IndexFunc(v.policy.Rules, func(r profile.Rule) bool { return r.Match.Path != tty && v.policy.Selects(r.Match, s.forRules()) })
	limit := v.accessUnder(next, s)
	capped, sorted := a.lists.Within(limit.lists), a.lists.Within(a.lists)
	if limit.lists.IsRestricted() && !capped.HasSameAccess(sorted) {
		a.lists = capped
		a.isCapped = true
		a.limit.Cause = "its rule matches a tty number and may be meant for a different stick"
		a.by = append(a.by, slices.DeleteFunc(limit.by, func(key string) bool { return slices.Contains(a.by, key) })...)
	}
	return a
}

// accessUnder returns the access that s has under the rule with index own. It starts with that rule's
// allow list, or with the default if there is none. Every rule that has restricted the stick then
// narrows the access. Those rules never widen it, because a rule that matched a stick by accident must
// not open it beyond the default.
func (v *Inventory) accessUnder(own int, s *stick) (a access) {
	a.rule = own
	if own >= 0 {
		a.lists = v.restrictions.rule(own)
	}
	switch {
	case a.lists.IsRestricted() || a.lists.Access == profile.AccessAll:
		a.by = []string{ruleset.RuleKey(own) + ".allow"}
	case hasDefaultAllow(v.policy.Policy):
		a.lists.Allow = v.policy.DefaultAllow
		a.lists.Access = v.policy.DefaultAccess
		a.by = []string{defaultAllowKey}
		if a.lists.Access == profile.AccessEmpty {
			a.lists.Access = profile.AccessOnly
		}
	}

	a.limit.Listed = a.lists
	for _, at := range v.restrictions.restrictingRules(s.Candidate) {
		a.lists = a.lists.Within(v.restrictions.rule(at))
		if at != own {
			a.by = append(a.by, ruleset.RuleKey(at)+".allow")
			a.limit.Cause = "a rule that matched the stick before still restricts it with its allow list"
		}
	}

	if v.policy.RulesLost {
		a.limit = device.Limit{Cause: "its agent started with an empty or missing configuration file"}
	}
	return a
}

// over returns r with its access fields replaced by those of a.
func (a access) over(r profile.Rule) profile.Rule {
	r.Allow = a.lists.Allow
	r.Access = a.lists.Access
	r.AllowRead = a.lists.AllowRead
	r.AllMayRead = a.lists.AllMayRead
	return r
}

// shown returns the access in the form that the list of ports uses.
func (a access) shown() client.PortAccess {
	switch by := strings.Join(a.by, ", "); {
	case by == "":
		return client.PortAccess{}
	case !a.lists.IsRestricted():
		return client.PortAccess{Allow: "all", By: by}
	case a.lists.AllMayRead:
		return client.PortAccess{Allow: cmp.Or(nodeList(a.lists.Allow), "none"), AllowRead: "all", By: by}
	default:
		return client.PortAccess{Allow: cmp.Or(nodeList(a.lists.Allow), "none"), AllowRead: nodeList(a.lists.AllowRead), By: by}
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

// accessProblems lists the empty allow lists, and the sticks that a rule has stopped matching or matches
// by accident.
func (v *Inventory) accessProblems() (all []problem.Problem) {
	for at, rule := range v.restrictions.rules {
		switch key := ruleset.RuleKey(at) + ".allow"; {
		case v.restrictions.isEmptied(at):
			all = append(all, problem.Problem{
				Code:   problem.RuleAllowEmptied,
				Object: key,
				Cause:  "the list has become empty, so nobody may open " + v.devicesOf(at),
				Next:   "list a host, or set allow: none to keep it closed, or allow: all to open it",
			})
		case rule.Access == profile.AccessEmpty && hasDefaultAllow(v.policy.Policy):
			all = append(all, problem.Problem{
				Code:   problem.NoteEmptyAllow,
				Object: key,
				Cause:  "the list has always been empty, so " + defaultAllowKey + " controls who may open " + v.devicesOf(at),
				Next:   "delete the key, or set allow: all or allow: none",
			})
		case rule.Access == profile.AccessEmpty:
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
		all = append(all, v.ttyGuard.caughtProblem(v, s), stray, v.kindProblem(s), v.unaskedNote(s))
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
	restricting := slices.DeleteFunc(v.restrictions.restrictingRules(s.Candidate), func(rule int) bool { return rule == at })
	if len(restricting) == 0 {
		return problem.Problem{}
	}
	if !s.isPublished && (s.Hardware.VID == "" || v.policy.ChoiceOf(s.Candidate) >= 0) {
		return problem.Problem{}
	}

	restrictingRule := v.restrictions.rule(restricting[0])
	var own profile.Rule
	cause := "no longer matches it"
	if at >= 0 {
		own = v.policy.Rules[at]
	}
	inForce := s.access.lists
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

// hardwareRule returns the text of an item of devices.rules that matches only s, with the allow lists of access.
// The item takes the name from the restricting rule only if that rule has matched no other stick. Otherwise the
// name might be meant for the other stick.
func (v *Inventory) hardwareRule(s *stick, access profile.Rule) string {
	list := func(nodes []identity.NodeID) string { return "[" + cmp.Or(nodeList(nodes), "none") + "]" }
	choice := profile.Choice{Match: profile.MatchOf(s.Candidate, v.byPort(s.Candidate))}
	if restricting := v.restrictions.restrictingRules(s.Candidate); len(restricting) == 1 && len(v.restrictions.byRule[restricting[0]].Sticks) == 1 {
		choice.Name = v.restrictions.rule(restricting[0]).Name
	}
	text := strings.TrimSuffix(choice.Rule(), "}") + ", allow: " + list(access.Allow)
	switch {
	case access.AllMayRead:
		text += ", allow_read: all"
	case len(access.AllowRead) > 0:
		text += ", allow_read: " + list(access.AllowRead)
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
	if !rule.Match.OnlyPath() || strings.HasPrefix(rule.Match.Path, byIDFolder) {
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
