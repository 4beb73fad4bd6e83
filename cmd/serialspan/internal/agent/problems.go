package agent

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
)

// problems returns the problems that a person should know, the worst first.
func (a *Agent) problems(s mesh.Status) []string {
	all := a.copyProblems()
	all = append(all, a.settings.Problems()...)
	all = append(all, a.trustProblems()...)
	all = append(all, a.contactProblems(s)...)
	if text := a.webProblem.Load(); text != nil {
		all = append(all, *text)
	}
	for _, f := range a.stateFiles() {
		all = append(all, f.Problems()...)
	}
	all = append(all, a.outdated.Problems()...)
	all = append(all, a.flowProblems()...)
	all = append(all, a.silent.Problems()...)
	all = append(all, a.deviceProblems()...)
	all = append(all, a.wanted.Problems()...)
	all = append(all, a.offers.Problems()...)
	all = append(all, a.degradedProblems()...)
	for _, source := range s.Joins.Sources[:min(len(s.Joins.Sources), 3)] {
		all = append(all, fmt.Sprintf("join messages from %s: %d could not be decrypted; a node there may have another secret (compare `serialspan secret id`)", source.Source, source.Junk))
	}
	names := make(map[string]identity.NodeID)
	for _, m := range a.mesh.Members() {
		if m.State != mesh.Alive || a.silent.Of(m.ID) > 0 {
			continue
		}
		if other, taken := names[m.Name]; taken {
			all = append(all, fmt.Sprintf("node name %q: both %s and %s have it; set node.name on one of them, in its serialspan.yaml", m.Name, other.Short(), m.ID.Short()))
		}
		names[m.Name] = m.ID
		if m.TooNew {
			all = append(all, fmt.Sprintf("node %s: its SerialSpan %s cannot speak with this machine's %s any more; update this machine", m.Name, m.Version, a.options.Version))
		}
	}
	if _, origin := a.store.Identity(); origin == identity.Replaced {
		all = append(all, fmt.Sprintf("identity: the state directory came from another machine, so this one made its own, %s; correct allow lists that name the old one", s.ID))
	}
	return all
}

// deviceProblems returns the problems of this node's rules and devices, and names that several
// devices have.
func (a *Agent) deviceProblems() []string {
	var all []string
	config := a.settings.Current()
	for i, rule := range config.Devices.Rules {
		if path := rule.Match.Path; path != "" && !a.exists(path) {
			all = append(all, config.Place(fmt.Sprintf("devices.rules[%d].match.path", i))+": "+pathProblem(path))
		}
	}
	self := a.mesh.Self()
	devices := a.Devices()
	all = append(all, a.wanted.SilentProblems(devices, self, a.waits.Used())...)
	for _, d := range devices {
		if d.NodeID == self && d.State == client.DeviceFault {
			all = append(all, fmt.Sprintf("device %s: %s", d.Name, withNextStep(d.Detail, "check the device and its cable, and read the kernel's log")))
		}
	}
	return append(all, a.resolver.Conflicts()...)
}

// exists reports whether the path of a rule is a tty. It agrees with the publisher.
func (a *Agent) exists(path string) bool {
	if a.options.Ports.Exists != nil {
		return a.options.Ports.Exists(path)
	}
	info, err := os.Stat(path)
	return err == nil && info.Mode()&fs.ModeCharDevice != 0
}

func pathProblem(path string) string {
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
