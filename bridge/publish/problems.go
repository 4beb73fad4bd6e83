package publish

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/port"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/registry/naming"
)

// awayLimit is how long a device may be unavailable before that is reported as a problem.
const awayLimit = 20 * time.Second

// absence records since when a device has been unavailable, and why.
type absence struct {
	since  time.Time
	detail string
}

// updateAbsent records which devices are unavailable. The caller holds mu.
func (p *Publisher) updateAbsent(devices []registry.Device) {
	absent := map[string]absence{}
	for _, d := range devices {
		if d.State == registry.StateAway {
			absent[d.Name] = absence{cmp.Or(p.absent[d.Name].since, time.Now()), d.Detail}
		}
	}
	p.absent = absent
}

// Problems returns the result of Diagnose as texts of the form "object: cause; what to do".
func (p *Publisher) Problems() []string { return problem.Texts(p.Diagnose()) }

// nextNotListed is the next step for a user if the ports cannot be listed.
const nextNotListed = "check that /sys is mounted, and that the agent can read it"

// Diagnose says why devices that the policy publishes are missing or silent. Devices in
// registry.StateFault are left out, since OnDevices reports their cause. The kernel console is an
// exception, because the remedy depends on this host.
func (p *Publisher) Diagnose() []problem.Problem {
	p.mu.Lock()
	defer p.mu.Unlock()

	var all []problem.Problem
	if err := p.listErr; err != nil {
		all = append(all, problem.Problem{
			Code:   problem.PortNotListed,
			Object: "serial ports",
			Cause:  fmt.Sprintf("they cannot be listed, so new sticks will not be published: %v", err),
			Next:   nextNotListed,
		})
	}
	all = append(all, p.modbusProblems()...)
	all = append(all, p.inventory.problems()...)
	all = append(all, p.predecessorProblemsLocked()...)
	all = append(all, p.inventory.weakenedProblems()...)
	all = append(all, p.gatewayProblemsLocked()...)

	for _, name := range slices.Sorted(maps.Keys(p.devices)) {
		d := p.devices[name]
		for _, found := range []problem.Problem{d.HUPCLProblem(), d.LineProblem(), d.SlowLinkProblem()} {
			if !found.IsZero() {
				found.Object = "device " + name
				all = append(all, found)
			}
		}
	}

	for _, name := range slices.Sorted(maps.Keys(p.absent)) {
		a := p.absent[name]
		if lasts := time.Since(a.since); lasts >= awayLimit {
			if away := p.inventory.whyAway(name, a.detail, lasts.Round(time.Second)); !away.IsZero() {
				away.Since = a.since
				all = append(all, away.About(problem.OfDevice(name)))
			}
		}
	}

	return append(all, p.silentProblemsLocked()...)
}

// problems lists the problems of rules, choices and ports.
func (v *inventory) problems() []problem.Problem {
	return slices.Concat(v.accessProblems(), v.choiceProblems(), v.unnamed, v.lostNameProblems(), v.notInDevProblems(), v.consoleProblems())
}

// notInDevProblems lists the ports that a rule or a command publishes, but that are missing from /dev. A
// matching profile alone is not reported, because a container sees all sticks of its host in sysfs.
func (v *inventory) notInDevProblems() (all []problem.Problem) {
	for _, missing := range v.notInDev {
		c := missing
		c.Skip = ""
		if w, by := v.choose(c); isByRuleOrCommand(by) && w.Rule.Match.Path == "" {
			why, next := v.config.Host.WhyUnusable(missing)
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

// DetailConsole is the registry.Device.Detail of a device whose port is the kernel's console.
const DetailConsole = "skipped: " + string(port.SkipConsole)

// consoleProblems lists the devices whose port is the kernel's console.
func (v *inventory) consoleProblems() (all []problem.Problem) {
	for _, s := range v.sticks {
		if s.Name == "" || !s.isPublished || s.Skip != string(port.SkipConsole) {
			continue
		}
		why, next := v.config.Host.WhyUnusable(s.Candidate)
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

// isByRuleOrCommand reports whether by, as in client.SerialPort.By, is a rule or a command.
func isByRuleOrCommand(by string) bool {
	return by != "" && by != client.ByProfile && by != client.ByPublish
}

// whyAway returns the problem of an unavailable device. It returns zero if the device is probably not
// needed: a stick that was never used, or one of many on a test bench with "publish: all".
func (v *inventory) whyAway(name, detail string, lasts time.Duration) problem.Problem {
	for _, s := range v.sticks {
		if s.Name != name || (s.isPluggedIn() && profile.IsGateway(s.Path)) { // gatewayProblemsLocked reports gateways
			continue
		}
		if s.isPluggedIn() {
			return problem.Problem{
				Code:   problem.DeviceUnusable,
				Object: "device " + name,
				Cause:  fmt.Sprintf("plugged in, but not usable for %v: %s", lasts, strings.TrimSuffix(detail, registry.DetailHeld)),
				Next:   "unplug it, plug it back in and check the kernel log",
			}
		}
		c := s.Candidate
		c.Path = s.RulePath
		if _, by := v.choose(c); isByRuleOrCommand(by) || (by == client.ByProfile && s.Opened) {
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

// SilenceAdvice returns the next step for a silent device. name is the device's name as a command on
// this host needs it. The advice includes the reset recipe only for a radio, because the recipes of a
// generic adapter fit only some of the devices behind it.
func SilenceAdvice(d registry.Device, name string) string {
	const check = "check its power, cable and line settings, or try"
	if slices.Contains(radioKinds, d.Kind) && slices.Contains(d.Capabilities, session.CapabilityReset+"run") {
		return check + " `serialspan signal " + naming.ShellWord(name) + " reset=run`, and if it stays silent: serialspan replug " + naming.ShellWord(name)
	}
	return check + ": serialspan replug " + naming.ShellWord(name)
}

// silentProblemsLocked lists the silent devices, and the rules whose WhenSilent cannot act. The caller
// holds mu.
func (p *Publisher) silentProblemsLocked() (all []problem.Problem) {
	for _, name := range slices.Sorted(maps.Keys(p.devices)) {
		d := p.devices[name]
		never, meanwhile := d.SilenceNotes()
		if seen := d.View(); seen.Silent != "" {
			if meanwhile != "" {
				meanwhile = " (" + meanwhile + ")"
			}
			all = append(all, problem.Problem{
				Code:   problem.DeviceSilent,
				Object: "device " + name,
				Cause:  fmt.Sprintf("silent: %s, although its port is open%s", seen.Silent, meanwhile),
				Next:   SilenceAdvice(seen, name),
			}.HiddenBy(problem.OfDevice(name)))
		}
		if never != "" {
			all = append(all, problem.Problem{
				Code:   problem.RuleNoEffect,
				Object: "device " + name,
				Cause:  "when_silent has no effect, since " + never,
				Next:   "remove it from the device's rule",
			})
		}
	}
	return all
}
