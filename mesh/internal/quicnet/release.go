package quicnet

import "github.com/serialspan/serialspan/mesh/identity"

// maxRoundStep limits how much one released member can raise Net.releasedRound. A member chooses its own
// rounds, and could otherwise make the rounds for all later members overflow.
const maxRoundStep = 1 << 20

// Release is like Forget, but also frees the state of the member. Call it for a member that is unlikely to
// return, such as a forgotten ephemeral member.
//
// The member may only be suspended. It then returns with its old connections, and would prefer them to a new
// one with a lower round. So Net remembers the highest round of all released members, and starts above that
// for every member without state.
func (n *Net) Release(node identity.NodeID) {
	n.Forget(node)

	n.mu.Lock()
	defer n.mu.Unlock()
	p, known := n.peers[node]
	if !known {
		return
	}

	round := max(p.pair.attempted, p.pair.established)
	hasReturned := len(p.pair.connections) > 0 || p.attempt != nil
	if hasReturned || round > n.releasedRound+maxRoundStep {
		return
	}
	n.releasedRound = max(n.releasedRound, round)
	delete(n.peers, node)
}

// HasPeer reports whether Net holds any state for a member.
func (n *Net) HasPeer(node identity.NodeID) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	_, known := n.peers[node]
	return known
}
