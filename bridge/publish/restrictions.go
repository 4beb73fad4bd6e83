package publish

import (
	"cmp"
	"slices"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/mesh/identity"
)

// maxRemoved is how many rules are remembered after they have left the policy.
const maxRemoved = 50

// Restriction is what a machine remembers of a rule that has the key allow. It is saved for the next
// start. The package comment says what it is for.
type Restriction struct {
	// Match, Name and Allow are those of the rule. They find it again after an edit.
	Match profile.Match     `json:"match"`
	Name  string            `json:"name,omitempty"`
	Allow []identity.NodeID `json:"allow,omitempty"`
	// HadItem says that allow or allow_read has had an item. So an empty allow means nobody.
	HadItem bool `json:"had_item,omitempty"`
	// Removed says that the policy lacks the rule. The restriction counts again if the rule comes back.
	Removed bool `json:"removed,omitempty"`
	// Sticks are those that the rule has restricted.
	Sticks []RestrictedStick `json:"sticks,omitempty"`
}

// RestrictedStick is a stick of a Restriction.
type RestrictedStick struct {
	// Model is "VID:PID:SERIAL:INTERFACE.TTY", or the path of a port that is not on USB.
	Model string `json:"model"`
	// Port is its USB port. Others are the USB ports at which other sticks of the same Model were
	// plugged in at the same time.
	Port   string   `json:"port,omitempty"`
	Others []string `json:"others,omitempty"`
}

// restrictedStickOf returns c as a Restriction has it. The Model does not depend on which tty of a
// multiport is the main one.
func restrictedStickOf(c profile.Candidate) RestrictedStick {
	h := c.Hardware
	if h.VID == "" {
		return RestrictedStick{Model: c.Path}
	}
	return RestrictedStick{Model: h.VID + ":" + h.PID + ":" + h.Serial + ":" + c.TTYInterface(), Port: h.Port}
}

func (s RestrictedStick) is(o RestrictedStick) bool { return s.Model == o.Model && s.Port == o.Port }

// restriction is a Restriction with the place of its rule.
type restriction struct {
	Restriction
	rule int // index in the policy's rules; -1 if Removed
}

// restrictions remembers which rules have restricted which sticks. It is not safe for concurrent use.
type restrictions struct {
	all    []*restriction
	rules  []profile.Rule       // as follow last got them
	byRule map[int]*restriction // by the index in rules
}

func newRestrictions(saved []Restriction) *restrictions {
	m := &restrictions{}
	for _, r := range saved {
		m.all = append(m.all, &restriction{r.clone(), -1})
	}
	return m
}

func (r Restriction) clone() Restriction {
	r.Sticks = slices.Clone(r.Sticks)
	for i := range r.Sticks {
		r.Sticks[i].Others = slices.Clone(r.Sticks[i].Others)
	}
	return r
}

// saved returns a copy of all that is remembered.
func (m *restrictions) saved() (all []Restriction) {
	for _, r := range m.all {
		all = append(all, r.clone())
	}
	return all
}

// successorTests say whether a rule is what has become of a remembered one. The surest test is first. In
// doubt a rule counts as edited, not as replaced: that keeps its sticks restricted.
var successorTests = []func(was *restriction, now profile.Rule) bool{
	func(was *restriction, now profile.Rule) bool { return was.Match == now.Match && was.Name == now.Name },
	func(was *restriction, now profile.Rule) bool {
		return now.HasAllow() && was.Name == now.Name && now.Name != ""
	},
	func(was *restriction, now profile.Rule) bool { return was.Match == now.Match },
	func(was *restriction, now profile.Rule) bool { return now.HasAllow() && was.Name == now.Name },
	func(was *restriction, now profile.Rule) bool {
		if !now.HasAllow() || now.Access == profile.AccessAll {
			return false
		}
		return len(now.Allow) == 0 || slices.ContainsFunc(was.Allow, now.Allows)
	},
}

// updateRules finds the remembered rules among the present ones, and begins to remember the new ones.
func (m *restrictions) updateRules(rules []profile.Rule) {
	m.rules = rules
	m.byRule = map[int]*restriction{}
	byMatch := map[profile.Match]int{}
	for i, now := range slices.Backward(rules) {
		byMatch[now.Match] = i
	}
	for _, r := range m.all { // unchanged rules need no search
		r.rule = -1
		if i, ok := byMatch[r.Match]; ok && m.byRule[i] == nil && successorTests[0](r, rules[i]) {
			r.rule = i
			m.byRule[i] = r
		}
	}
	withItem := slices.DeleteFunc(slices.Clone(m.all), func(r *restriction) bool { return !r.HadItem })
	for _, isSuccessor := range successorTests {
		for _, r := range slices.Concat(withItem, m.all) { // of two that fit, the stricter one gets the rule
			for i := 0; i < len(rules) && r.rule < 0 && !r.Removed; i++ {
				if m.byRule[i] == nil && isSuccessor(r, rules[i]) {
					r.rule = i
					m.byRule[i] = r
				}
			}
		}
	}
	removed := slices.DeleteFunc(m.all, func(r *restriction) bool { return r.rule >= 0 || !r.HadItem })
	for _, r := range removed {
		r.Removed = true
	}
	m.all = nil
	for i, now := range rules {
		if !now.HasAllow() {
			delete(m.byRule, i)
			continue
		}
		r := cmp.Or(m.byRule[i], &restriction{rule: i})
		r.Match = now.Match
		r.Name = now.Name
		r.Allow = append([]identity.NodeID(nil), now.Allow...)
		r.Removed = false
		r.HadItem = r.HadItem || now.Access != profile.AccessEmpty || len(now.AllowRead) > 0 || now.AllMayRead
		m.all = append(m.all, r)
		m.byRule[i] = r
	}
	m.all = append(m.all, removed[:min(len(removed), maxRemoved)]...) // those removed last are first
}

// isEmptied reports whether a rule's list is empty, and was not always.
func (m *restrictions) isEmptied(rule int) bool {
	return m.rules[rule].Access == profile.AccessEmpty && m.byRule[rule].HadItem
}

// rule returns a rule with the meaning that its list has.
func (m *restrictions) rule(i int) profile.Rule {
	r := m.rules[i]
	if m.isEmptied(i) {
		r.Access = profile.AccessOnly
	}
	return r
}

// add remembers that a rule has matched c, if the rule is restricted.
func (m *restrictions) add(rule int, c profile.Candidate) {
	if r, s := m.byRule[rule], restrictedStickOf(c); m.rule(rule).IsRestricted() && !slices.ContainsFunc(r.Sticks, s.is) {
		r.Sticks = append(r.Sticks, s)
	}
}

// of returns the restrictions that have c, also those of removed rules.
func (m *restrictions) of(c profile.Candidate) []*restriction {
	s := restrictedStickOf(c)
	return slices.DeleteFunc(slices.Clone(m.all), func(r *restriction) bool { return !slices.ContainsFunc(r.Sticks, s.is) })
}

// extend makes these restrictions hold for c too.
func extend(all []*restriction, c profile.Candidate) {
	for _, r := range all {
		if s := restrictedStickOf(c); !slices.ContainsFunc(r.Sticks, s.is) {
			r.Sticks = append(r.Sticks, s)
		}
	}
}

// release forgets that rules other than this one have restricted c.
func (m *restrictions) release(rule int, c profile.Candidate) {
	for _, r := range m.all {
		if r.rule != rule {
			r.Sticks = slices.DeleteFunc(r.Sticks, restrictedStickOf(c).is)
			if len(r.Sticks) == 0 {
				r.Sticks = nil // as after a restart
			}
		}
	}
}

// locate follows the sticks to their USB ports. While a restricted stick is missing at its port, a stick of
// its model may be the same one, and is restricted too. Only one that was seen beside it is not. byPort
// is inventory.byPort.
func (m *restrictions) locate(here []profile.Candidate, byPort func(profile.Candidate) bool) {
	byModel := map[string][]profile.Candidate{}
	for _, c := range here {
		model := restrictedStickOf(c).Model
		byModel[model] = append(byModel[model], c)
	}
	for _, r := range m.all {
		for i := 0; i < len(r.Sticks); i++ {
			was := r.Sticks[i]
			isHere := slices.ContainsFunc(byModel[was.Model], func(c profile.Candidate) bool { return c.Hardware.Port == was.Port })
			for _, c := range byModel[was.Model] {
				switch now := restrictedStickOf(c); {
				case slices.Contains(was.Others, now.Port), slices.ContainsFunc(r.Sticks, now.is):
				case isHere:
					r.Sticks[i].Others = append(r.Sticks[i].Others, now.Port)
				case byPort(c):
					now.Others = slices.Clone(was.Others)
					r.Sticks = append(r.Sticks, now)
				default:
					r.Sticks[i].Port = now.Port
				}
			}
		}
		// On a bench a new board comes every few minutes. A rule without a path or a port matches
		// each of them again, so it can forget the oldest.
		if r.Match.Path == "" && r.Match.Port == "" {
			r.Sticks = r.Sticks[max(0, len(r.Sticks)-2*maxSticks):]
		}
	}
}

// restrictingRules returns the present rules that restrict c because they have matched it, in their order.
func (m *restrictions) restrictingRules(c profile.Candidate) (rules []int) {
	s := restrictedStickOf(c)
	for _, r := range m.all {
		if r.rule >= 0 && slices.ContainsFunc(r.Sticks, s.is) && m.rule(r.rule).IsRestricted() {
			rules = append(rules, r.rule)
		}
	}
	return rules
}
