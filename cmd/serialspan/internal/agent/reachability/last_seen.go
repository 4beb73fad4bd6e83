package reachability

import (
	"sync"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
)

// lastSeen remembers when each member was last known to be online. mesh.Member.Heard is not enough, because the
// tunnel forgets a peer after five idle minutes. It is updated with the agent's list of problems, every ten
// seconds. The zero value is ready to use. It is safe for concurrent use.
type lastSeen struct {
	mu sync.Mutex
	at map[identity.NodeID]time.Time
}

// update records which members are online. It forgets hosts that are not in members.
func (l *lastSeen) update(members []mesh.Member) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	at := make(map[identity.NodeID]time.Time, len(members))
	for _, m := range members {
		before, wasSeen := l.at[m.ID]
		switch {
		case m.Heard >= 0:
			at[m.ID] = now.Add(-m.Heard)
		case m.State == mesh.Alive && !m.Uncertain: // according to gossip
			at[m.ID] = now
		case wasSeen:
			at[m.ID] = before
		}
	}
	l.at = at
}

// heard returns the time since a member was last heard from, which is normally m.Heard. If the mesh has
// forgotten that time for an offline member, heard returns the time since the member was last online. The result
// is negative if the member has not been online since this agent started.
func (l *lastSeen) heard(m mesh.Member) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	at, wasSeen := l.at[m.ID]
	if m.Heard >= 0 || m.State == mesh.Alive || !wasSeen {
		return m.Heard
	}
	return time.Since(at)
}
