package publish

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/kernel/port"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/ruleset"
	"github.com/serialspan/serialspan/bridge/publish/internal/wording"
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
	snapshot, listErr, absent := p.inventory.Snapshot(), p.listErr, maps.Clone(p.absent)
	modbus, predecessors, gateways := p.modbusProblems(), p.predecessorProblemsLocked(), p.gatewayProblemsLocked()
	lines, silent := p.lineProblemsLocked(), p.silentProblemsLocked()
	p.mu.Unlock()

	return slices.Concat(listingProblems(listErr), modbus, snapshot.Problems(), predecessors, snapshot.WeakenedProblems(),
		gateways, lines, awayProblems(snapshot, absent), silent)
}

// listingProblems returns the problem of a failed listing, or nothing if err is nil.
func listingProblems(err error) []problem.Problem {
	if err == nil {
		return nil
	}
	return []problem.Problem{{
		Code:   problem.PortNotListed,
		Object: "serial ports",
		Cause:  fmt.Sprintf("they cannot be listed, so new sticks will not be published: %v", err),
		Next:   nextNotListed,
	}}
}

// lineProblemsLocked lists the problems that the devices have with their lines and links. The caller holds mu.
func (p *Publisher) lineProblemsLocked() (all []problem.Problem) {
	for _, name := range slices.Sorted(maps.Keys(p.devices)) {
		d := p.devices[name]
		for _, found := range []problem.Problem{d.LineProblem(), d.SlowLinkProblem()} {
			if !found.IsZero() {
				found.Object = "device " + name
				all = append(all, found)
			}
		}
	}
	return all
}

// awayProblems lists the devices that have been unavailable for awayLimit.
func awayProblems(snapshot *wording.Snapshot, absent map[string]absence) (all []problem.Problem) {
	for _, name := range slices.Sorted(maps.Keys(absent)) {
		a := absent[name]
		if lasts := time.Since(a.since); lasts >= awayLimit {
			if away := snapshot.WhyAway(name, a.detail, lasts.Round(time.Second)); !away.IsZero() {
				away.Since = a.since
				all = append(all, away.About(problem.OfDevice(name)))
			}
		}
	}
	return all
}

// DetailConsole is the registry.Device.Detail of a device whose port is the kernel's console.
const DetailConsole = "skipped: " + string(port.SkipConsole)

// SilenceAdvice returns the next step for a silent device. name is the device's name as a command on
// this host needs it. The advice includes the reset recipe only for a radio, because the recipes of a
// generic adapter fit only some of the devices behind it.
func SilenceAdvice(d registry.Device, name string) string {
	const check = "check its power, cable and line settings, or try"
	if ruleset.IsRadioKind(d.Kind) && slices.Contains(d.Capabilities, session.CapabilityReset+"run") {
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

// predecessorProblemsLocked lists the devices that have a predecessor. The caller holds mu.
func (p *Publisher) predecessorProblemsLocked() (all []problem.Problem) {
	predecessors := p.inventory.PredecessorsByName()
	for _, name := range slices.Sorted(maps.Keys(predecessors)) {
		if d := p.devices[name]; d != nil {
			seen := d.View()
			seen.Predecessor = predecessors[name]
			all = append(all, PredecessorProblem(seen))
		}
	}
	return all
}

// PredecessorProblem returns the problem of a device whose Predecessor is set. Its advice applies to the
// device's owner.
func PredecessorProblem(d registry.Device) problem.Problem {
	old, now := naming.Printable(d.Predecessor.Serial), naming.Printable(d.Hardware.Serial)

	moveBack := fmt.Sprintf("run `serialspan publish %s --name %s`", naming.ShellWord(d.Predecessor.Port), naming.ShellWord(d.Name))
	if d.Predecessor.Port == "" {
		match := profile.Match{Serial: d.Predecessor.Serial, Interface: d.Hardware.Interface}
		moveBack = "put its rule first, with match: " + match.YAML()
	}

	return problem.Problem{
		Code:   problem.DeviceReplaced,
		Object: "device " + d.Name,
		Cause:  fmt.Sprintf("its rule moved the name from adapter %s to %s, but both are plugged in, so programs may reach the wrong equipment", old, now),
		Next: fmt.Sprintf("to give the name back to %s, %s, or to keep %s, run `serialspan publish %s --name %[4]s`",
			old, moveBack, now, naming.ShellWord(d.Name)),
	}
}

// RestoreAdvice says which command on a device's host restores what now lacks of was. It returns "" if no
// command can, as for allow. It never advises one model's line settings for another.
func RestoreAdvice(name string, was, now registry.Protection) string {
	return wording.RestoreAdvice(name, was, now)
}

// LossText describes the losses of a problem.DeviceWeakened.
func LossText(losses []registry.Loss) string { return wording.LossText(losses) }
