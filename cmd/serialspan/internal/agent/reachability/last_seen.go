package reachability

import (
	"sync"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
)

// lastSeen remembers when each member was last known to be online. mesh.Member.Heard cannot tell that for long,
// because the tunnel forgets a peer after five idle minutes. The agent's list of problems causes an update every ten
// seconds. The zero value has seen nobody. It is safe for concurrent use.
type lastSeen struct {
	mu sync.Mutex
	at map[identity.NodeID]time.Time
}

// update takes all members, and forgets the others.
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

// heard returns m.Heard. If the mesh has none for an offline member, it returns the time since that member was last
// online. The result is negative if the member has not been online since this agent started.
func (l *lastSeen) heard(m mesh.Member) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	at, wasSeen := l.at[m.ID]
	if m.Heard >= 0 || m.State == mesh.Alive || !wasSeen {
		return m.Heard
	}
	return time.Since(at)
}
