package agent

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/cluster/registrysync"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/waits"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
)

// unpublishedProblems lists the devices that this node should publish and does not.
func (a *Agent) unpublishedProblems() []problem.Problem {
	all := a.publisher.Diagnose()
	if refused := a.refused.Load(); refused != nil {
		for line := range strings.SplitSeq((*refused).Error(), "\n") {
			all = append(all, problem.Parse(problem.RegistryRefused, line).OrNext("shorten or correct that in the device's rule or in node.labels, or publish fewer devices"))
		}
		return all // ruleProblems would name the same devices
	}
	return append(all, a.ruleProblems()...)
}

// noteRefused keeps the error of the last attempt to sign this node's devices.
func (a *Agent) noteRefused(err error) {
	if err == nil {
		a.refused.Store(nil)
	} else {
		a.refused.Store(&err)
	}
}

// ruleProblems lists the rules with a literal name that no device has. The device may be at any
// node, since several nodes may share one configuration.
func (a *Agent) ruleProblems() []problem.Problem {
	config := a.settings.Current()
	if len(config.Devices.Rules) == 0 || a.now() < waits.Limit {
		return nil
	}
	names := map[string]bool{}
	for _, d := range a.registry.Devices() {
		names[d.Device.Name] = true
	}
	var all []problem.Problem
	var ports []client.SerialPort
	for i, rule := range config.Devices.Rules {
		isPathMissing := rule.Match.Path != "" && !a.exists(rule.Match.Path) // deviceProblems has it
		if rule.Name == "" || strings.Contains(rule.Name, "{{") || names[rule.Name] || isPathMissing || rule.Connect != "" {
			continue
		}
		if ports == nil {
			ports = a.publisher.Ports()
		}
		place := config.Place(fmt.Sprintf("devices.rules[%d]", i))
		at := slices.IndexFunc(ports, func(p client.SerialPort) bool { return rule.Match.Matches(p.Candidate) })
		switch {
		case at < 0:
			all = append(all, problem.Newf(problem.RuleUnmatched, place, "no serial port matches it, so there is no device %q; plug the stick in, or correct the rule: `serialspan ports` lists the IDs", rule.Name).About(ruleSubject(rule)).HiddenBy(problem.OfRule(i)))
		case strings.HasPrefix(ports[at].By, "devices.rules[") && ports[at].By != fmt.Sprintf("devices.rules[%d]", i):
			all = append(all, problem.Newf(problem.RuleShadowed, place, "%s comes first and takes %s, so there is no device %q; put this rule before that one", ports[at].By, ports[at].Path, rule.Name).About(ruleSubject(rule)).HiddenBy(problem.OfRule(i)))
		}
	}
	return all
}

// maxTroubles is how many members with registry troubles the status names.
const maxTroubles = 3

// registryProblems lists the members whose devices this node may not know.
func (a *Agent) registryProblems() []problem.Problem {
	troubles := a.sync.Troubles()
	var all []problem.Problem
	for _, t := range troubles[:min(len(troubles), maxTroubles)] {
		node := a.nameOf(t.Peer)
		switch {
		case slices.ContainsFunc(a.mesh.Members(), func(m mesh.Member) bool { return m.ID == t.Peer && a.outdated.Has(m) }): // outdated.Problems has it
		case errors.Is(t.Err, registrysync.ErrNotUnderstood):
			all = append(all, problem.Newf(problem.RegistryNotUnderstood, "registry", "messages of host %s are not understood, so devices may be missing here: %v; update SerialSpan on both hosts, or remove that host", node, t.Err))
		case errors.Is(t.Err, registry.ErrFull):
			all = append(all, problem.Newf(problem.RegistryFull, "registry", "it has no room for all devices that host %s knows: %v; publish fewer devices, or remove the host that publishes too many", node, t.Err))
		case a.narrow.Cause(t.Peer) == "":
			all = append(all, problem.Newf(problem.RegistryDiffers, "registry", "it differs from that of other members, and comparing it with host %s fails: %v; check the network between the two hosts: serialspan doctor", node, t.Err).HiddenBy(problem.OfNode(t.Peer)))
		}
	}
	return all
}
