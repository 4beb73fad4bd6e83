package owner

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/faults"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry/naming"
)

// Problems returns the devices that this host should publish and does not, and the rules that have no effect.
func (o *Owner) Problems() []problem.Problem {
	return o.nameDeclared(slices.Concat(o.unpublishedProblems(), o.missingPathProblems(), o.busMark.writing.Diagnose()))
}

// unpublishedProblems lists the devices that this host should publish and does not.
func (o *Owner) unpublishedProblems() []problem.Problem {
	all := o.Publisher.Diagnose()
	for i, p := range all {
		if p.Code == problem.DeviceWeakened {
			all[i].Next += ", or to keep the new settings, run `serialspan accept " + naming.ShellWord(p.Device) + "`"
			all[i].Actions = []problem.Action{control.AcceptAction(p.Device, o.mesh.Self())}
		}
	}

	if refused := o.cluster.PublishErr(); refused != nil {
		for _, p := range faults.List(problem.RegistryRefused, refused) {
			all = append(all, p.OrNext("shorten or correct the value in the device's rule or in node.labels, or publish fewer devices"))
		}
		return all // ruleProblems would report the same devices again
	}
	return append(all, o.ruleProblems()...)
}

// ruleGrace is how long after the start the agent waits before it reports a rule whose device is missing.
const ruleGrace = 20 * time.Second

// ruleProblems lists the rules whose literal name belongs to no device. The device may be on any host,
// since several hosts may share one configuration.
func (o *Owner) ruleProblems() []problem.Problem {
	config := o.settings.Current()
	if len(config.Devices.Rules) == 0 || o.cluster.Uptime() < ruleGrace {
		return nil
	}

	names := map[string]bool{}
	for _, d := range o.registry.Devices() {
		names[d.Device.Name] = true
	}

	var all []problem.Problem
	var ports []client.SerialPort
	for i, rule := range config.Devices.Rules {
		isPathMissing := rule.Match.Path != "" && !o.portExists(rule.Match.Path) // missingPathProblems reports this case
		if !hasLiteralName(rule) || names[rule.Name] || isPathMissing || rule.Connect != "" {
			continue
		}

		if ports == nil {
			ports = o.Publisher.Ports()
		}
		place := config.Place(fmt.Sprintf("devices.rules[%d]", i))
		at := slices.IndexFunc(ports, func(p client.SerialPort) bool { return rule.Match.Matches(p.Candidate) })
		var p problem.Problem
		switch {
		case at < 0:
			p = problem.Problem{
				Code:   problem.RuleUnmatched,
				Object: place,
				Cause:  fmt.Sprintf("no serial port matches it, so there is no device %q", rule.Name),
				Next:   "plug the stick in, or correct the rule: `serialspan ports` lists the IDs",
			}
		case ports[at].Skip == publish.SkipNoTTY:
			p = problem.Problem{
				Code:   problem.RuleUnmatched,
				Object: place,
				Cause:  fmt.Sprintf("the stick for device %q is plugged in, but %s", rule.Name, ports[at].Why),
				Next:   ports[at].Next,
			}
		case strings.HasPrefix(ports[at].By, "devices.rules[") && ports[at].By != fmt.Sprintf("devices.rules[%d]", i):
			p = problem.Problem{
				Code:   problem.RuleShadowed,
				Object: place,
				Cause:  fmt.Sprintf("%s comes first and takes %s, so there is no device %q", ports[at].By, ports[at].Path, rule.Name),
				Next:   "put this rule before that one",
			}
			if config.DeclaredAt[fmt.Sprintf("devices.rules[%d]", i)] != "" {
				p.Next = "remove one of the two rules"
			}
		default:
			continue
		}
		all = append(all, p.About(ruleSubject(rule)).HiddenBy(problem.OfRule(i)))
	}
	return all
}

func hasLiteralName(r configs.Rule) bool { return r.Name != "" && !strings.Contains(r.Name, "{{") }

// missingPathProblems lists the rules whose match.path is not a tty.
func (o *Owner) missingPathProblems() (all []problem.Problem) {
	config := o.settings.Current()
	for i, rule := range config.Devices.Rules {
		if path := rule.Match.Path; path != "" && !o.portExists(path) {
			p := problem.FromError(problem.RulePathMissing, config.Place(fmt.Sprintf("devices.rules[%d].match.path", i)), pathError(path))
			all = append(all, p.About(ruleSubject(rule)).HiddenBy(problem.OfRule(i)))
		}
	}
	return all
}

// ruleSubject returns the subject of the device that a rule names.
func ruleSubject(rule configs.Rule) problem.Subject {
	if rule.Name == "" || strings.Contains(rule.Name, "{{") {
		return ""
	}
	return problem.OfDevice(rule.Name)
}

// portExists reports whether the path of a rule is a tty. It uses the publisher's Ports.Exists, if that
// is set.
func (o *Owner) portExists(path string) bool {
	if o.ports.Exists != nil {
		return o.ports.Exists(path)
	}
	return publish.PortExists(path)
}

// pathError returns why path is not a usable tty.
func pathError(path string) error {
	if runtime.GOOS == "windows" { // on Windows, os.Stat would open the port
		return problem.Advise(errors.New(path+" does not exist"), `plug the device in, or use a port listed by "serialspan ports"`)
	}

	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		next := "plug the device in, or use the path of a different tty"
		if near, _ := filepath.Glob("/dev/serial/by-id/*"); len(near) > 0 {
			next += ", such as " + near[0]
		}
		return problem.Advise(fmt.Errorf("%q does not exist", path), next)
	case err != nil:
		return err
	case info.IsDir():
		return problem.Advise(fmt.Errorf("%q is a directory", path), "use the path of a tty")
	case info.Mode()&fs.ModeCharDevice == 0:
		return problem.Advise(fmt.Errorf("%q is not a tty", path), "use the path of a tty")
	}
	return fmt.Errorf("%q cannot be used", path)
}
