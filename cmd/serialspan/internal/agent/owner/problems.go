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
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/problem"
)

// Problems returns the devices that this host should publish and does not, and the rules that have no effect.
func (o *Owner) Problems() []problem.Problem {
	return slices.Concat(o.unpublishedProblems(), o.missingPathProblems(), o.busMark.writing.Diagnose())
}

// unpublishedProblems lists the devices that this host should publish and does not.
func (o *Owner) unpublishedProblems() []problem.Problem {
	all := o.Publisher.Diagnose()
	for i, p := range all {
		if p.Code == problem.DeviceWeakened {
			all[i].Actions = []problem.Action{control.AcceptAction(p.Device, o.mesh.Self())}
		}
	}

	if refused := o.cluster.PublishErr(); refused != nil {
		for line := range strings.SplitSeq(refused.Error(), "\n") {
			all = append(all, problem.Parse(problem.RegistryRefused, line).OrNext("shorten or correct the value in the device's rule or in node.labels, or publish fewer devices"))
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
		switch {
		case at < 0:
			all = append(all, problem.Newf(problem.RuleUnmatched, place, "no serial port matches it, so there is no device %q; plug the stick in, or correct the rule: `serialspan ports` lists the IDs", rule.Name).About(ruleSubject(rule)).HiddenBy(problem.OfRule(i)))
		case ports[at].Skip == publish.SkipNoTTY:
			all = append(all, problem.Newf(problem.RuleUnmatched, place, "the stick for device %q is plugged in, but %s; %s", rule.Name, ports[at].Why, ports[at].Next).About(ruleSubject(rule)).HiddenBy(problem.OfRule(i)))
		case strings.HasPrefix(ports[at].By, "devices.rules[") && ports[at].By != fmt.Sprintf("devices.rules[%d]", i):
			all = append(all, problem.Newf(problem.RuleShadowed, place, "%s comes first and takes %s, so there is no device %q; put this rule before that one", ports[at].By, ports[at].Path, rule.Name).About(ruleSubject(rule)).HiddenBy(problem.OfRule(i)))
		}
	}
	return all
}

func hasLiteralName(r configs.Rule) bool { return r.Name != "" && !strings.Contains(r.Name, "{{") }

// missingPathProblems lists the rules whose match.path is not a tty.
func (o *Owner) missingPathProblems() (all []problem.Problem) {
	config := o.settings.Current()
	for i, rule := range config.Devices.Rules {
		if path := rule.Match.Path; path != "" && !o.portExists(path) {
			all = append(all, problem.New(problem.RulePathMissing, config.Place(fmt.Sprintf("devices.rules[%d].match.path", i)), pathProblem(path)).About(ruleSubject(rule)).HiddenBy(problem.OfRule(i)))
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

func pathProblem(path string) string {
	if runtime.GOOS == "windows" { // on Windows, os.Stat would open the port
		return path + ` does not exist; plug the device in, or use a port listed by "serialspan ports"`
	}

	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		text := fmt.Sprintf("%q does not exist; plug the device in, or use the path of a different tty", path)
		if near, _ := filepath.Glob("/dev/serial/by-id/*"); len(near) > 0 {
			text += ", such as " + near[0]
		}
		return text
	case err != nil:
		return err.Error()
	case info.IsDir():
		return fmt.Sprintf("%q is a directory; use the path of a tty", path)
	case info.Mode()&fs.ModeCharDevice == 0:
		return fmt.Sprintf("%q is not a tty; use the path of a tty", path)
	}
	return fmt.Sprintf("%q cannot be used", path)
}
