package control

import (
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

// AcceptAction accepts the stick that has a name, or labels, on one owner.
func AcceptAction(name string, owner identity.NodeID) problem.Action {
	return problem.Action{Kind: "accept", Name: name + "@" + owner.String()}
}

// AcceptBoardAction accepts the board of this host.
func AcceptBoardAction() problem.Action { return problem.Action{Kind: "accept-board"} }

// RemoveNodeAction removes a member from the cluster.
func RemoveNodeAction(node identity.NodeID) problem.Action {
	return problem.Action{Kind: "remove-node", Node: node.String()}
}
