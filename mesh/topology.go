package mesh

import (
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/paths"
	"github.com/serialspan/serialspan/mesh/internal/recovery"
	"github.com/serialspan/serialspan/mesh/roster"
)

// Topology reports on this host's place in a cluster with hubs. It is safe for concurrent use.
type Topology struct {
	self   identity.NodeID
	isLeaf bool // Config.Leaf
	hubs   *paths.Hubs
	roster *roster.Roster
	queue  *recovery.Queue
}

// Follows reports whether a member is one of this host's hubs.
func (t Topology) Follows(id identity.NodeID) bool { return t.hubs.View().Follows(id) }

// IsHubAway reports whether a member is a followed hub with many members that has stopped, has no path, or has not
// reconnected this host yet.
func (t Topology) IsHubAway(id identity.NodeID) bool { return t.hubs.IsAway(id) }

// IsPacing reports whether this host is a hub with many members, and a member may be missing only because it has not had
// its turn to reconnect.
func (t Topology) IsPacing(id identity.NodeID) bool { return t.queue.IsPacing(id) }

// ActsAsLeaf reports whether Config.Leaf is in effect. It is not while this host follows no hub.
// ActsAsLeaf acquires no lock.
func (t Topology) ActsAsLeaf() bool { return t.hubs.View().IsLeaf }

// LeafWith returns the leaf among this host and a member. The two share only the devices of that leaf, and no news of other
// leaves. hasLeaf is false if they share everything. If both are leaves, leaf is zero.
//
// Between a leaf and a hub, the result depends only on their records, so both sides get the same one.
func (t Topology) LeafWith(id identity.NodeID) (leaf identity.NodeID, hasLeaf bool) {
	member, _ := t.roster.Get(id)
	switch {
	case !t.hubs.View().HasHub() && !member.IsHub():
		return leaf, false
	case t.isLeaf && !member.IsLeaf():
		leaf = t.self
	case !t.isLeaf && member.IsLeaf():
		leaf = id
	}
	return leaf, t.isLeaf || member.IsLeaf()
}

// nonLeaves returns the other known members that are not leaves, in any state.
func (t Topology) nonLeaves() (ids []identity.NodeID) {
	for _, member := range t.roster.All() {
		if !member.IsLeaf() && member.ID() != t.self {
			ids = append(ids, member.ID())
		}
	}
	return ids
}

// KnowsOnlyLeaves reports whether all other known members are leaves.
func (t Topology) KnowsOnlyLeaves() bool { return len(t.nonLeaves()) == 0 }
