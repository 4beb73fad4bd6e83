package inventory

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/device"
	"github.com/serialspan/serialspan/bridge/internal/port"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry/naming"
)

// choose returns the settings with which c is published. by says what publishes it, as in
// client.SerialPort.By, and is empty if c is not published.
func (v *Inventory) choose(c profile.Candidate) (w device.Spec, by string) {
	if c.Skip == string(port.SkipVirtual) {
		return device.Spec{}, "" // not even if a rule has its path, which may have belonged to a real stick
	}

	var chosen profile.Rule
	if at := v.ruleFor(c); at >= 0 {
		chosen = v.policy.Rules[at]
		by = ruleKey(at)
	}
	if at := slices.IndexFunc(v.policy.Choices, func(o profile.Choice) bool { return mayMatch(o.Match, c) }); at >= 0 {
		if v.policy.Choices[at].Unpublished {
			return device.Spec{}, ""
		}
		chosen = v.policy.Choices[at].Over(chosen)
		by = client.ByCommand
		// A rule that was added later may contradict the choice, which choiceProblems reports. Resolve
		// the conflict here, so that the port is not opened and closed in a loop.
		chosen.CloseUnused = chosen.CloseUnused && chosen.History == 0 && !chosen.Standby
		chosen.KeepHistory = chosen.KeepHistory && chosen.History > 0
	}

	known, ok := v.profileFor(chosen, c)
	isKnown := ok && !known.Generic
	kind := profile.KindSerial
	switch {
	case chosen.Kind != "":
		kind = chosen.Kind
	case isKnown:
		kind = known.Kind
	}

	switch {
	case by != "" || c.Skip != "":
	case v.policy.Publish == profile.PublishAll:
		by = client.ByPublish
	case v.policy.Publish != profile.PublishListed && isKnown:
		by = client.ByProfile
	}

	return device.Spec{Kind: kind, Rule: chosen.Over(known, v.config.Hold), Profile: known, Labels: v.policy.Labels, IsHoldSet: chosen.Hold > 0}, by
}

// mayMatch reports whether m selects c. A port that discovery has marked with Skip is selected only by
// its path. A virtual stick is never selected.
func mayMatch(m profile.Match, c profile.Candidate) bool {
	isSelectable := c.Skip == "" || m.Path != ""
	return m.Matches(c) && isSelectable && c.Skip != string(port.SkipVirtual)
}

// ruleFor returns the index of the first rule that matches c, or -1 if there is none.
func (v *Inventory) ruleFor(c profile.Candidate) int {
	return slices.IndexFunc(v.policy.Rules, func(r profile.Rule) bool { return mayMatch(r.Match, c) })
}

// choiceOf returns the index of the choice for c, or -1 if there is none.
func (v *Inventory) choiceOf(c profile.Candidate) int {
	return slices.IndexFunc(v.policy.Choices, func(o profile.Choice) bool { return o.Match.Matches(c) })
}

// checkChoice returns the first conflict that a choice adds to the rule for the port c, or zero if there
// is none. The problem's Object is the configuration key.
func (v *Inventory) checkChoice(c profile.Candidate, choice profile.Choice) problem.Problem {
	var rule profile.Rule
	if at := v.ruleFor(c); at >= 0 {
		rule = v.policy.Rules[at]
	}
	rule.Match.Path = c.Path
	ofRule := rule.Problems(v.config.NodeName)
	for _, p := range choice.Over(rule).Problems(v.config.NodeName) {
		isNew := !slices.ContainsFunc(ofRule, func(old problem.Problem) bool { return old.Object == p.Object })
		if isNew && p.Code == problem.RuleContradicted {
			return p
		}
	}
	return choice.Over(profile.Rule{}).ProfileProblem(v.policy.Profiles)
}

// ruleKey returns the key of a rule in the configuration.
func ruleKey(rule int) string { return fmt.Sprintf("devices.rules[%d]", rule) }

// profileFor returns the profile for c, and false if there is none. The rule may name a profile, or
// "none". If no profile matches the device itself, that of the rule's kind is used. The same applies to a
// radio kind that differs from the detected one: the stick has different firmware.
func (v *Inventory) profileFor(chosen profile.Rule, c profile.Candidate) (profile.Profile, bool) {
	switch chosen.Profile {
	case profile.ProfileNone:
		return profile.Profile{}, false
	case "":
		known, ok := profile.Find(v.policy.Profiles, c)
		ofKind, hasKind := profile.OfKind(v.policy.Profiles, chosen.Kind)
		switch {
		case !hasKind:
		case !ok || known.Generic:
			return ofKind, true
		case chosen.Kind != known.Kind && slices.Contains(RadioKinds, chosen.Kind):
			return withWiringOf(known, ofKind), true
		}
		return known, ok
	}

	named, ok := v.profileNamed(chosen.Profile)
	if !ok {
		v.config.Logger.Warn("rule names an unknown profile", "profile", chosen.Profile)
	}
	return named, ok
}

func (v *Inventory) profileNamed(name string) (profile.Profile, bool) {
	at := slices.IndexFunc(v.policy.Profiles, func(p profile.Profile) bool { return p.Name == name })
	if at < 0 {
		return profile.Profile{}, false
	}
	return v.policy.Profiles[at], true
}

// withWiringOf returns p with the settings that depend on the detected hardware and not on its protocol.
func withWiringOf(detected, p profile.Profile) profile.Profile {
	p.Line = cmp.Or(detected.Line, p.Line)
	p.DTR = detected.DTR
	p.RTS = detected.RTS
	p.Pulse = detected.Pulse
	p.Recipes = detected.Recipes
	return p
}

// Why a port is not published while Config.OnlyKnown holds, and what to do about it.
const (
	whyWithheld  = "this host's disk comes from another board, so this may be a different stick"
	nextWithheld = "if the disk was moved here: serialspan accept --board"
)

// AcceptAll ends Config.OnlyKnown.
func (v *Inventory) AcceptAll() { v.config.OnlyKnown = false }

// withholds reports whether Config.OnlyKnown keeps a stick from being published. Such a stick keeps its
// name if it has one, but is not given a new one. A twin on another host is ignored here, because a
// member may send false data.
func (v *Inventory) withholds(s *stick) bool {
	if !v.config.OnlyKnown {
		return false
	}
	return s.Name == "" || !s.Hardware.HasOwnSerial() || v.hasLocalTwin(s)
}

// Why a port is not published while Config.OnlyAsked holds.
const whyUnasked = "this app cannot tell whether a program on the host is using it"

// isUnasked reports whether Config.OnlyAsked keeps a stick from being published. Such a stick still has
// a name, so that the configuration can refer to it.
func (v *Inventory) isUnasked(s *stick) bool {
	return s.isAutomatic && !s.Opened && !slices.Contains(v.policy.Asked, s.Name)
}

// unaskedNote returns a note that says how to publish a stick for which isUnasked is true. It returns
// zero for other sticks.
func (v *Inventory) unaskedNote(s *stick) problem.Problem {
	if !s.isPublished || !v.isUnasked(s) {
		return problem.Problem{}
	}
	return problem.Problem{
		Code: problem.NoteStickUnasked, Object: "port " + s.Path, Cause: "not published: " + whyUnasked,
		Next: "if it is unused, add this to the devices_rules option: " + appRule(profile.MatchOf(s.Candidate, v.byPort(s.Candidate))),
	}
}

// logUnasked logs the result of unaskedNote once for each stick. The page of the Home Assistant app
// shows only the log.
func (v *Inventory) logUnasked(s *stick) {
	if note := v.unaskedNote(s); !note.IsZero() && s.isPluggedIn() && !s.isLogged {
		s.isLogged = true
		v.config.Logger.Info("stick not published because no option refers to it", "path", s.Path, "err", note.Cause+"; "+note.Next)
	}
}

// appRule returns a rule in the format of the Home Assistant app's options, with its match in quotes.
func appRule(m profile.Match) string {
	return "- {match: '" + strings.ReplaceAll(m.YAML(), "'", "''") + "'}"
}

// settingValues holds the values of profile.Rule.Settings by key.
type settingValues map[string]string

func valuesOf(r profile.Rule) settingValues {
	values := settingValues{}
	for _, s := range r.Settings() {
		values[s.Key] = s.Value
	}
	return values
}

// origins holds the layers from which a port gets its settings. The command overrides the rule, and the
// rule overrides the profile.
type origins struct {
	inForce                settingValues
	command, rule, profile settingValues
	ruleAt                 int // index of the rule, or -1 if no rule matches
}

// originsOf returns the layers of a published stick.
func (v *Inventory) originsOf(s *stick) origins {
	w, _ := v.choose(s.forRules())
	o := origins{ruleAt: v.ruleOf(s)}
	if at := v.choiceOf(s.forRules()); at >= 0 {
		o.command = valuesOf(v.policy.Choices[at].Over(profile.Rule{}))
	}
	if o.ruleAt >= 0 {
		rule := v.policy.Rules[o.ruleAt]
		if name, err := rule.Expand(v.config.NodeName, w.Kind); err == nil && rule.Name != "" {
			rule.Name = name
		}
		o.rule = valuesOf(rule)
	}

	p := w.Profile
	o.profile = valuesOf(profile.Rule{
		Kind: p.Kind, Profile: p.Name, Line: p.Line, Busy: p.Busy, Hold: p.Hold,
		MaxStale: p.MaxStale, MaxStaleToDevice: p.MaxStaleToDevice,
	})

	w.Rule.Name = s.Name
	w.Rule.Kind = w.Kind
	w.Rule.Profile = cmp.Or(w.Rule.Profile, p.Name)
	if g, err := profile.ParseGateway(s.Path); err != nil || g.RFC2217 {
		w.Rule.Line = cmp.Or(w.Rule.Line, line.Default())
	} else if w.Rule.Protocol == "" {
		w.Rule.Line = line.Settings{} // the line settings of this gateway can be changed only on the gateway
	}
	o.inForce = valuesOf(w.Rule)

	// "off" would mislead where a different limit applies, unless the user has set it.
	hasOtherLimit := w.Rule.MaxStaleToDevice > 0 || w.Rule.Protocol == profile.ProtocolModbus
	isSetByUser := o.command["max_stale"] != "" || o.rule["max_stale"] != ""
	if w.Rule.MaxStale == 0 && (isSetByUser || !hasOtherLimit) {
		o.inForce["max_stale"] = client.MaxStaleOff.String()
	}
	return o
}

// deciding returns the key that decides one of the protectingKeys for this port.
func (o origins) deciding(key string) string {
	if key == keyToDevice && o.command[key] == "" && o.rule[key] == "" {
		return "max_stale"
	}
	return key
}

// isDecidedByRule reports whether the port's rule decides one of the protectingKeys.
func (o origins) isDecidedByRule(key string) bool {
	key = o.deciding(key)
	return o.command[key] == "" && o.rule[key] != ""
}

// fillSettings gives a port the settings in force, each with its layer.
func (o origins) fillSettings(one *client.SerialPort) {
	for key, s := range one.AllSettings() {
		s.Value = o.inForce[key]
		switch {
		case s.Value == "":
		case o.command[key] != "":
			s.By = client.ByCommand
			if o.rule[key] != o.command[key] {
				s.Overrides = o.rule[key]
			}
		case o.rule[key] != "":
			s.By = ruleKey(o.ruleAt)
		case o.profile[key] == s.Value:
			s.By = client.ByProfile
		default:
			s.By = client.ByDefault
		}
	}
}

// overrideProblem returns the problem of a port for which a command and its rule set the same key differently.
func (o origins) overrideProblem(port string) problem.Problem {
	var one client.SerialPort
	o.fillSettings(&one)

	var differences, flags []string
	isOnlyInCommand := false
	for key, s := range one.AllSettings() {
		isOnlyInCommand = isOnlyInCommand || (s.By == client.ByCommand && o.rule[key] == "")
		if s.Overrides != "" {
			differences = append(differences, key+" is "+s.Value+", not "+s.Overrides)
			flags = append(flags, "--"+strings.ReplaceAll(key, "_", "-")+" "+naming.ShellWord(s.Overrides))
		}
	}
	if len(differences) == 0 {
		return problem.Problem{}
	}

	command := "serialspan unpublish " + naming.ShellWord(port)
	if isOnlyInCommand { // unpublish would drop these settings too
		command = "serialspan publish " + naming.ShellWord(port) + " " + strings.Join(flags, " ")
	}
	return problem.Problem{
		Code:  problem.RuleOverridden,
		Cause: "\"serialspan publish\" overrides " + ruleKey(o.ruleAt) + ", so " + strings.Join(differences, ", and "),
		Next:  "change the rule, or to use the rule's settings run: " + command,
	}
}

// choiceProblems lists the ports whose command contradicts the configuration.
func (v *Inventory) choiceProblems() (all []problem.Problem) {
	for _, k := range slices.Sorted(maps.Keys(v.sticks)) {
		s := v.sticks[k]
		at, rule := v.choiceOf(s.forRules()), v.ruleOf(s)

		switch {
		case at < 0:
		case v.policy.Choices[at].Unpublished:
			if rule >= 0 && s.isPluggedIn() {
				all = append(all, problem.Problem{
					Code:   problem.RuleOverridden,
					Object: "port " + s.Path,
					Cause:  fmt.Sprintf("\"serialspan unpublish\" overrides %s, so the port is not published", ruleKey(rule)),
					Next:   "change the rule, or to use it run: serialspan publish " + naming.ShellWord(s.Path),
				})
			}
		case s.isPublished && s.Name != "":
			object := "device " + s.Name
			if p := v.originsOf(s).overrideProblem(s.Name); p.Code != "" {
				p.Object = object
				all = append(all, p)
			}

			kind := v.policy.Choices[at].Kind
			if meant := profile.MeantKind(v.policy.Profiles, kind); meant != "" {
				all = append(all, problem.Problem{
					Code:   problem.NoteKindSpelling,
					Object: object,
					Cause:  fmt.Sprintf("its kind %q is not %s, so that kind's profile does not apply", kind, meant),
					Next:   fmt.Sprintf("run: serialspan publish %s --kind %s", naming.ShellWord(s.Name), naming.ShellWord(meant)),
				})
			}

			if p := v.checkChoice(s.forRules(), v.policy.Choices[at]); !p.IsZero() {
				all = append(all, problem.Problem{
					Code: problem.RuleContradicted, Object: object, Cause: "a \"serialspan publish\" option conflicts with the configuration: " + p.Summary(),
					Next: p.Next + ", or to remove an option run: serialspan publish " + naming.ShellWord(s.Name) + " --clear KEY",
				})
			}
		}
	}
	return all
}
