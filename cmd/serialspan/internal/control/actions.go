package control

import (
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

// AcceptAction returns the action that accepts the stick with the given name or labels on owner.
func AcceptAction(name string, owner identity.NodeID) problem.Action {
	return problem.Action{Kind: "accept", Name: name + "@" + owner.String()}
}

// AcceptBoardAction returns the action that accepts this host's board.
func AcceptBoardAction() problem.Action { return problem.Action{Kind: "accept-board"} }

// RemoveNodeAction returns the action that removes a member from the cluster.
func RemoveNodeAction(node identity.NodeID) problem.Action {
	return problem.Action{Kind: "remove-node", Node: node.String()}
}
