package wording

import (
	"fmt"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/ruleset"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry/naming"
)

// choiceProblems lists the ports whose command contradicts the configuration.
func (v *Snapshot) choiceProblems() (all []problem.Problem) {
	for _, s := range v.Sticks {
		at, rule := v.Policy.ChoiceOf(s.ForRules), v.ruleOf(s)

		switch {
		case at < 0:
		case v.Policy.Choices[at].Unpublished:
			if rule >= 0 && s.IsPluggedIn {
				all = append(all, problem.Problem{
					Code:   problem.RuleOverridden,
					Object: "port " + s.Path,
					Cause:  fmt.Sprintf("\"serialspan unpublish\" overrides %s, so the port is not published", ruleset.RuleKey(rule)),
					Next:   "change the rule, or to use it run: serialspan publish " + naming.ShellWord(s.Path),
				})
			}
		case s.IsPublished && s.Name != "":
			object := "device " + s.Name
			if p := v.overrideProblem(s); p.Code != "" {
				p.Object = object
				all = append(all, p)
			}

			kind := v.Policy.Choices[at].Kind
			if meant := profile.MeantKind(v.Policy.Profiles, kind); meant != "" {
				all = append(all, problem.Problem{
					Code:   problem.NoteKindSpelling,
					Object: object,
					Cause:  fmt.Sprintf("its kind %q is not %s, so that kind's profile does not apply", kind, meant),
					Next:   fmt.Sprintf("run: serialspan publish %s --kind %s", naming.ShellWord(s.Name), naming.ShellWord(meant)),
				})
			}

			if p := v.Policy.CheckChoice(s.ForRules, v.Policy.Choices[at]); !p.IsZero() {
				all = append(all, problem.Problem{
					Code: problem.RuleContradicted, Object: object, Cause: "a \"serialspan publish\" option conflicts with the configuration: " + p.Summary(),
					Next: p.Next + ", or to remove an option run: serialspan publish " + naming.ShellWord(s.Name) + " --clear KEY",
				})
			}
		}
	}
	return all
}

// overrideProblem returns the problem of a port for which a command and its rule set the same key differently.
func (v *Snapshot) overrideProblem(s Stick) problem.Problem {
	o, port := v.originsOf(s), s.Name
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
