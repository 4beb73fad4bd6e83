package gossip

import (
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// Members returns all members ever heard of, this node included, sorted by
// NodeID.
func (g *Gossip) Members() []Member {
	g.mu.Lock()
	defer g.mu.Unlock()
	out := make([]Member, 0, len(g.members))
	for id, m := range g.members {
		if m.state != 0 {
			out = append(out, Member{ID: id, State: m.state, Meta: m.meta})
		}
	}
	slices.SortFunc(out, func(a, b Member) int { return a.ID.Compare(b.ID) })
	return out
}

// Forget takes a member off the list. It comes back with a newer record, or when a
// member that still has it sends it, if there is room.
func (g *Gossip) Forget(id identity.NodeID) {
	g.mu.Lock()
	m, known := g.members[id]
	delete(g.members, id)
	if !known || m.state != Alive {
		g.mu.Unlock()
		return
	}
	g.living, g.near, g.sum = nil, nil, nil
	g.pending.change(id)
	g.mu.Unlock()
	g.signal()
	g.transport.deliver([][]byte{departure(m.record)})
}

// Expel takes a member off the list for good, alive or not: what others say of it is
// dropped from then on.
func (g *Gossip) Expel(id identity.NodeID) {
	now := time.Now()
	g.mu.Lock()
	if g.expelled == nil {
		g.expelled = make(map[identity.NodeID]bool)
	}
	g.expelled[id] = true
	delete(g.members, id)
	g.living, g.near, g.sum = nil, nil, nil
	g.pending.change(id)
	g.changed = now
	g.mu.Unlock()
	g.signal()
}
