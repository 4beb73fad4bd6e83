package agent

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/resolver"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/metered"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/reachability/silence"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry/naming"
)

// findProblems asks all parts for their problems and notes. Package problems orders them.
func (a *Agent) findProblems() []problem.Problem {
	s := a.mesh.Status()
	all := slices.Concat(
		a.copyProblems(),
		a.settings.Problems(),
		a.settings.ProfilesProblems(),
		a.trustProblems(),
		a.contactProblems(s),
		a.outdated.Problems(),
		a.meteredProblems(),
		metered.BudgetProblems(s.Traffic, uint64(a.settings.Current().Mesh.MeteredBudget)),
		a.narrow.Problems(),
		a.waits.ThinProblems(a.nameOf),
		a.memberProblems(s),
		a.registryProblems(),
		a.unpublishedProblems(),
		a.deviceProblems(),
		a.standby.Problems(),
		a.waitProblems(a.waits.Waits()),
		a.wanted.Problems(s.ID),
		a.attacher.Diagnose(),
		a.assistProblems(),
		a.offers.Problems(),
		a.resolver.Problems(),
		a.events.Problems(),
	)
	for _, f := range a.stateFiles() {
		all = append(all, f.Problems()...)
	}
	if p := a.webProblem.Load(); p != nil {
		all = append(all, *p)
	}
	if err := a.options.ManagerErr; err != nil {
		all = append(all, problem.Newf(problem.AgentServiceManager, "service manager", "it is not understood, so a restart of the agent hangs up programs: %v; check NOTIFY_SOCKET and LISTEN_FDS in the agent's environment", err))
	}
	for i, p := range all {
		if p.Code == problem.DeviceNotFound { // a node that is not in the cluster knows only its own devices
			all[i] = p.HiddenBy(problem.Membership, silence.Joining)
		}
	}
	// The problem of a node comes before those that only show its effects, so that it hides them.
	effects := slices.DeleteFunc(slices.Clone(all), func(p problem.Problem) bool { return p.Code != problem.NodeOffline })
	causes := slices.DeleteFunc(slices.Clone(all), func(p problem.Problem) bool { return p.Code == problem.NodeOffline })
	return slices.Concat(causes, a.silent.Problems(all), effects)
}

// assistProblems lists the attachments whose assist the owner has refused.
func (a *Agent) assistProblems() (all []problem.Problem) {
	for _, x := range a.wanted.List() {
		switch {
		case x.State != client.AttachmentConnected || x.Assist != use.AssistRefused.String():
		case x.AssistReason != "":
			all = append(all, problem.New(problem.AttachmentNoAssist, "attachment "+x.Where, "it has no Zigbee assist: "+x.AssistReason))
		default:
			all = append(all, problem.Newf(problem.AttachmentNoAssist, "attachment "+x.Where, "it has no Z-Wave assist, since %q is shared (busy: share) or its host has an older version; update that host, or remove one of the two settings", x.Device))
		}
	}
	return all
}

// memberProblems returns the problems with the names, versions and identities of nodes.
func (a *Agent) memberProblems(s mesh.Status) (all []problem.Problem) {
	for _, source := range s.Joins.Sources[:min(len(s.Joins.Sources), 3)] {
		all = append(all, problem.Newf(problem.AgentStrangeJoins, "join messages from "+source.Source.String(), "%d could not be decrypted; a host there may have another secret (compare `serialspan secret id`)", source.Junk))
	}
	names := make(map[string]identity.NodeID)
	for _, m := range a.mesh.Members() {
		if m.State != mesh.Alive || a.silent.Of(m.ID) > 0 {
			continue
		}
		if other, taken := names[m.Name]; taken {
			all = append(all, problem.Newf(problem.NodeNameTwice, fmt.Sprintf("host name %q", m.Name), "both %s and %s have it; set node.name on one of them, in its serialspan.yaml", other.Short(), m.ID.Short()))
		}
		names[m.Name] = m.ID
		if m.TooNew {
			all = append(all, problem.Newf(problem.VersionTooNew, "host "+m.Name, "its SerialSpan %s cannot speak with this host's %s any more; update this host", m.Version, a.options.Version))
		}
	}
	if _, origin := a.store.Identity(); origin == identity.Replaced {
		all = append(all, problem.Newf(problem.IdentityReplaced, "identity", "the state directory came from another host, so this one made its own, %s; correct allow lists that name the old one", s.ID))
	}
	return all
}

// deviceProblems returns the problems of this node's rules and devices, and names that several
// devices have.
func (a *Agent) deviceProblems() []problem.Problem {
	var all []problem.Problem
	config := a.settings.Current()
	for i, rule := range config.Devices.Rules {
		if path := rule.Match.Path; path != "" && !a.exists(path) {
			all = append(all, problem.New(problem.RulePathMissing, config.Place(fmt.Sprintf("devices.rules[%d].match.path", i)), pathProblem(path)).About(ruleSubject(rule)).HiddenBy(problem.OfRule(i)))
		}
	}
	self := a.mesh.Self()
	devices := a.Devices()
	all = append(all, a.wanted.SilentProblems(devices, self, a.waits.Used())...)
	for _, d := range devices {
		if d.State != client.DeviceFault {
			continue
		}
		p := problem.New(problem.DeviceUnusable, "device "+d.Name, cmp.Or(naming.Printable(d.Detail), "in fault")).OrNext("check the device and its cable, and read the kernel's log")
		if d.NodeID != self {
			p.Cause, p.Next = "host "+d.Node+" cannot use it: "+p.Cause, "on "+d.Node+": "+p.Next
		}
		all = append(all, p.About(resolver.Subject(d.NodeID, d.Name, self)).HiddenBy(problem.OfNode(d.NodeID)))
	}
	return append(all, a.resolver.Conflicts()...)
}

// ruleSubject returns the subject of the device that a rule names.
func ruleSubject(rule configs.Rule) problem.Subject {
	if rule.Name == "" || strings.Contains(rule.Name, "{{") {
		return ""
	}
	return problem.OfDevice(rule.Name)
}

// exists reports whether the path of a rule is a tty. It agrees with the publisher.
func (a *Agent) exists(path string) bool {
	if a.options.Ports.Exists != nil {
		return a.options.Ports.Exists(path)
	}
	return publish.PortExists(path)
}

func pathProblem(path string) string {
	if runtime.GOOS == "windows" { // where os.Stat would open the port
		return path + ` is not there; plug the device in, or write another port of "serialspan ports"`
	}
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		text := fmt.Sprintf("%q is not there; plug the device in, or write the path of another tty", path)
		if near, _ := filepath.Glob("/dev/serial/by-id/*"); len(near) > 0 {
			text += ", such as " + near[0]
		}
		return text
	case err != nil:
		return err.Error()
	case info.IsDir():
		return fmt.Sprintf("%q is a directory; write the path of a tty", path)
	case info.Mode()&fs.ModeCharDevice == 0:
		return fmt.Sprintf("%q is a file and no tty; write the path of a tty", path)
	}
	return fmt.Sprintf("%q cannot be used", path)
}
