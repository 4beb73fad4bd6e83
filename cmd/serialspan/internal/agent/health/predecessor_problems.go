package health

import (
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

// predecessorProblems reports the devices of other hosts whose name may have passed to the wrong adapter.
// The publisher reports those of this host.
func predecessorProblems(devices []client.Device, self identity.NodeID) (all []problem.Problem) {
	for _, d := range devices {
		if d.Predecessor.Serial == "" || d.NodeID == self || d.State == client.DeviceAway {
			continue
		}

		p := publish.PredecessorProblem(d.Device)
		p.Object += "@" + d.Node
		p.Next = "on " + d.Node + ": " + p.Next
		all = append(all, p.HiddenBy(problem.OfNode(d.NodeID)))
	}
	return all
}
