package inventory

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/ruleset"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry/naming"
)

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

// overrideProblem returns the problem of a port for which a command and its rule set the same key differently.
func (v *Inventory) overrideProblem(s *stick) problem.Problem {
	o, port := v.policy.OriginsOf(s.forRules(), s.Path, s.Name), s.Name
	var one client.SerialPort
	o.FillSettings(&one)

	var differences, flags []string
	isOnlyInCommand := false
	for key, setting := range one.AllSettings() {
		isOnlyInCommand = isOnlyInCommand || (setting.By == client.ByCommand && o.Rule[key] == "")
		if setting.Overrides != "" {
			differences = append(differences, key+" is "+setting.Value+", not "+setting.Overrides)
			flags = append(flags, "--"+strings.ReplaceAll(key, "_", "-")+" "+naming.ShellWord(setting.Overrides))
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
		Cause: "\"serialspan publish\" overrides " + ruleset.RuleKey(o.RuleAt) + ", so " + strings.Join(differences, ", and "),
		Next:  "change the rule, or to use the rule's settings run: " + command,
	}
}

// choiceProblems lists the ports whose command contradicts the configuration.
func (v *Inventory) choiceProblems() (all []problem.Problem) {
	for _, k := range slices.Sorted(maps.Keys(v.sticks)) {
		s := v.sticks[k]
		at, rule := v.policy.ChoiceOf(s.forRules()), v.ruleOf(s)

		switch {
		case at < 0:
		case v.policy.Choices[at].Unpublished:
			if rule >= 0 && s.isPluggedIn() {
				all = append(all, problem.Problem{
					Code:   problem.RuleOverridden,
					Object: "port " + s.Path,
					Cause:  fmt.Sprintf("\"serialspan unpublish\" overrides %s, so the port is not published", ruleset.RuleKey(rule)),
					Next:   "change the rule, or to use it run: serialspan publish " + naming.ShellWord(s.Path),
				})
			}
		case s.isPublished && s.Name != "":
			object := "device " + s.Name
			if p := v.overrideProblem(s); p.Code != "" {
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

			if p := v.policy.CheckChoice(s.forRules(), v.policy.Choices[at]); !p.IsZero() {
				all = append(all, problem.Problem{
					Code: problem.RuleContradicted, Object: object, Cause: "a \"serialspan publish\" option conflicts with the configuration: " + p.Summary(),
					Next: p.Next + ", or to remove an option run: serialspan publish " + naming.ShellWord(s.Name) + " --clear KEY",
				})
			}
		}
	}
	return all
}
