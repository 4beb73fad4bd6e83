package members

import (
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/topology"
	"github.com/serialspan/serialspan/mesh/roster"
)

// leafContactFor is how long a leaf remembers another leaf after it has last heard from it directly.
const leafContactFor = 5 * time.Minute

// otherLeaves removes the other leaves from a leaf's list, because no hub would report their changes. A leaf learns of them
// before it becomes one, when a member becomes one, and from members that follow no hub.
type otherLeaves struct{ members *Members }

// forget forgets the other leaves that this host is not in contact with. It keeps them all unless a hub responds. The
// caller holds mu.
func (l otherLeaves) forget() {
	m := l.members
	if !m.cfg.Own.Leaf {
		return
	}
	if view := m.cfg.View(); !view.IsLeaf || view.Uplink != topology.Connected {
		return
	}

	for _, s := range m.cfg.Roster.All() {
		if s.IsLeaf() && s.ID() != m.self && !l.isInContact(s.ID()) {
			m.log.Debug("other leaf forgotten", "node", s.ID().Short())
			m.forget(s.ID())
		}
	}
}

// isInContact reports whether a member is on the local network, or has joined through this host. It would only introduce
// itself again. The caller holds mu.
func (l otherLeaves) isInContact(id identity.NodeID) bool {
	path := l.members.cfg.Paths.Status(id)
	isLocal := l.members.liveness[id].gossipAlive && !path.Distant
	return isLocal || path.InUse || (path.Heard >= 0 && path.Heard < leafContactFor)
}

// hubList completes the member list of a host that has joined through a leaf. The leaf's list has the hubs, but not the
// other leaves, so this host also needs a hub's list. Members.mu guards it.
type hubList struct {
	hasMetLeaf bool // this host is neither a leaf nor a hub, and has completed a handshake with a leaf
	isFetched  bool
}

// isNeededFrom reports whether this host lacks a hub's list, and the member has one.
func (l hubList) isNeededFrom(member roster.Signed) bool {
	return l.hasMetLeaf && !l.isFetched && member.IsHub()
}
