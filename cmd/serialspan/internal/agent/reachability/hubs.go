package reachability

import (
	"fmt"
	"slices"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

// manySites is how many members must have this host as their home relay before status recommends mesh.hub.
const manySites = 8

// hubNotes recommends becoming a hub or following one, if that would save traffic. It returns nothing if this
// host already is a hub or follows one.
func hubNotes(members []mesh.Member) []problem.Problem {
	if slices.ContainsFunc(members, func(m mesh.Member) bool { return m.Followed || (m.Self && m.Hub) }) {
		return nil
	}

	relayed := 0
	for _, m := range members {
		if m.State == mesh.Alive && m.RelayedHere {
			relayed++
		}
	}
	if relayed >= manySites {
		return []problem.Problem{{
			Code: problem.NoteHub, Object: "this host",
			Cause: fmt.Sprintf("%d members behind NAT keep connections to each other through it, which causes traffic even while they are idle", relayed),
			Next:  "if they join through this host, set mesh.hub: true here and restart the agent",
		}}
	}

	for _, m := range members {
		if m.Hub && m.State == mesh.Alive && m.Endpoint != "" {
			return []problem.Problem{{
				Code: problem.NoteHub, Object: "host " + m.Name,
				Cause: "it is a hub, but this host does not join through it and so keeps connections to all members",
				Next:  fmt.Sprintf("if you set up that hub, add %s to cluster.join on this host", m.Endpoint),
			}}
		}
	}
	return nil
}

// lostHub returns this host's first hub if all of its hubs are unreachable, according to lost. Otherwise it
// returns zero.
func lostHub(members []mesh.Member, lost map[identity.NodeID]bool) (first identity.NodeID) {
	for _, m := range slices.Backward(members) {
		switch {
		case !m.Followed:
		case !lost[m.ID]:
			return identity.NodeID{}
		default:
			first = m.ID
		}
	}
	return first
}
