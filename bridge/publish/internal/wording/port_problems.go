package wording

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/kernel/port"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/ruleset"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/registry/naming"
)

// Problems lists the problems of rules, choices and ports.
func (v *Snapshot) Problems() []problem.Problem {
	return slices.Concat(v.AccessProblems(), v.choiceProblems(), v.unnamedProblems(), v.LostNameProblems(), v.notInDevProblems(), v.consoleProblems())
}

// unnamedProblems lists the ports whose rule does not yield a name.
func (v *Snapshot) unnamedProblems() (all []problem.Problem) {
	for _, port := range v.Unnamed {
		all = append(all, problem.Problem{
			Code:   problem.RuleNoName,
			Object: "port " + port.Path,
			Cause:  fmt.Sprintf("not published: %v", port.Err),
			Next:   "correct the name in its rule",
		})
	}
	return all
}

// notInDevProblems lists the ports that a rule or a command publishes, but that are missing from /dev. A
// matching profile alone is not reported, because a container sees all sticks of its host in sysfs.
func (v *Snapshot) notInDevProblems() (all []problem.Problem) {
	for _, missing := range v.NotInDev {
		c := missing
		c.Skip = ""
		if w, by := v.Policy.Choose(c); ruleset.IsByRuleOrCommand(by) && w.Rule.Match.Path == "" {
			why, next := v.Host.WhyUnusable(missing)
			all = append(all, problem.Problem{
				Code:   problem.PortNotInDev,
				Object: "port " + filepath.Base(c.Path),
				Cause:  "not published: " + why,
				Next:   next,
			})
		}
	}
	return all
}

// consoleProblems lists the devices whose port is the kernel's console.
func (v *Snapshot) consoleProblems() (all []problem.Problem) {
	for _, s := range v.Sticks {
		if s.Name == "" || !s.IsPublished || s.Skip != string(port.SkipConsole) {
			continue
		}
		why, next := v.Host.WhyUnusable(s.Candidate)
		p := problem.Problem{
			Code:   problem.DeviceUnusable,
			Object: "device " + s.Name,
			Cause:  fmt.Sprintf("%s is not opened, because %s", s.Path, why),
			Next:   next,
		}
		all = append(all, p.About(problem.OfDevice(s.Name)))
	}
	slices.SortFunc(all, func(a, b problem.Problem) int { return cmp.Compare(a.Object, b.Object) })
	return all
}

// WhyAway returns the problem of an unavailable device. It returns zero if the device is probably not
// needed: a stick that was never used, or one of many on a test bench with "publish: all".
func (v *Snapshot) WhyAway(name, detail string, lasts time.Duration) problem.Problem {
	for _, s := range v.Sticks {
		if s.Name != name || (s.IsPluggedIn && profile.IsGateway(s.Path)) { // a gateway reports its own problem
			continue
		}
		if s.IsPluggedIn {
			return problem.Problem{
				Code:   problem.DeviceUnusable,
				Object: "device " + name,
				Cause:  fmt.Sprintf("plugged in, but not usable for %v: %s", lasts, strings.TrimSuffix(detail, registry.DetailHeld)),
				Next:   "unplug it, plug it back in and check the kernel log",
			}
		}
		if _, by := v.Policy.Choose(s.ForRules); ruleset.IsByRuleOrCommand(by) || (by == client.ByProfile && s.Opened) {
			return problem.Problem{
				Code:   problem.DeviceUnplugged,
				Object: "device " + name,
				Cause:  fmt.Sprintf("unplugged for %v", lasts),
				Next: fmt.Sprintf("plug it in, or give its name and settings to a new stick (serialspan publish PORT --name %s), "+
					"or if it is gone for good: serialspan unpublish %[1]s", naming.ShellWord(name)),
			}
		}
	}
	return problem.Problem{}
}
