package attachments

import (
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/resolver"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/waits"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry/naming"
)

// SilentProblems lists the silent devices of other nodes that this node, self, uses or has attached.
// used has the devices of its programs. Their owners report them too.
func (s *Set) SilentProblems(devices []client.Device, self identity.NodeID, used map[waits.Device]bool) (all []problem.Problem) {
	for _, d := range devices {
		if d.Silent == "" || d.NodeID == self || d.State == client.DeviceAway {
			continue
		}
		if d.Device.User != self && !used[waits.Device{Owner: d.NodeID, Name: d.Name}] && !s.isAttached(d) {
			continue
		}
		all = append(all, problem.Newf(problem.DeviceSilent, "device "+d.Name, "silent: %s, although the network to %s is fine and the port there is open; check its power, cable and line settings, or try: serialspan replug %s", naming.Printable(d.Silent), d.Node, naming.ShellWord(d.Name+"@"+d.Node)).HiddenBy(resolver.Subject(d.NodeID, d.Name, self), problem.OfNode(d.NodeID)))
	}
	return all
}

func (s *Set) isAttached(d client.Device) bool {
	for _, a := range s.Places() {
		if found, err := s.resolve(a.Device); err == nil && found.Owner == d.NodeID && found.Device.Name == d.Name {
			return true
		}
	}
	return false
}
