package wording

import (
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/publish/internal/ruleset"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/registry/naming"
)

// Weakened is a name whose protection has become weaker although nobody asked for that.
type Weakened struct {
	Name             string
	Holder           Stick
	Losses           []registry.Loss
	Expected, Actual registry.Protection
}

// WeakenedProblems returns a problem for each of Snapshot.Weakened.
func (v *Snapshot) WeakenedProblems() (all []problem.Problem) {
	for _, w := range v.Weakened {
		layers := v.originsOf(w.Holder)
		alternative := ""
		for _, loss := range w.Losses {
			if layers.IsDecidedByRule(loss.Key) {
				alternative = "edit " + ruleset.RuleKey(layers.RuleAt) + " or " // an option that overrides the rule is a problem too
			}
		}

		all = append(all, problem.Problem{
			Code: problem.DeviceWeakened, Object: "device " + w.Name, Device: w.Name,
			Cause: "its protection has become weaker: " + LossText(w.Losses),
			Next:  "to restore it, " + alternative + RestoreAdvice(w.Name, w.Expected, w.Actual),
		})
	}
	return all
}

// RestoreAdvice says which command on a device's host restores what now lacks of was. It returns "" if no
// command can, as for allow. It never advises one model's line settings for another.
func RestoreAdvice(name string, was, now registry.Protection) string {
	losses := now.LossesSince(was)
	flags, hint := ageLimitFlags(was, now, losses), ""
	for _, loss := range losses {
		switch {
		case loss.Key == "protocol":
			flags += " --protocol " + naming.ShellWord(loss.Was)
		case loss.Key == "line" && was.IsLineForAnyModel && now.LineRadio == "":
			flags += " --line " + naming.ShellWord(loss.Was)
		case loss.Key == "line":
			flags += " --line SETTINGS"
			hint = " with the line settings that this model needs"
		}
	}

	if flags == "" {
		return ""
	}
	return "run `serialspan publish " + naming.ShellWord(name) + flags + "`" + hint
}

// ageLimitFlags returns the flags of publish that restore the age limits among the losses.
func ageLimitFlags(was, now registry.Protection, losses []registry.Loss) (flags string) {
	has := func(key string) bool {
		return slices.ContainsFunc(losses, func(l registry.Loss) bool { return l.Key == key })
	}
	if !has("max_stale") && !has(ruleset.KeyToDevice) {
		return ""
	}
	if isNoLongerRadio := was.MaxStaleRadio != "" && now.MaxStaleToDevice == 0; isNoLongerRadio {
		return " --kind " + naming.ShellWord(was.MaxStaleRadio)
	}

	if has("max_stale") {
		flags += " --max-stale " + was.MaxStale.String()
	}
	hadOwnLimit := was.MaxStaleToDevice > 0 && was.MaxStaleToDevice != was.MaxStale // --max-stale would replace a profile's
	if has(ruleset.KeyToDevice) || hadOwnLimit {
		flags += " --max-stale-to-device " + was.MaxStaleToDevice.String()
	}
	return flags
}

// LossText describes the losses of a problem.DeviceWeakened.
func LossText(losses []registry.Loss) string {
	var texts []string
	for _, loss := range losses {
		texts = append(texts, loss.String())
	}
	return strings.Join(texts, ", and ")
}
