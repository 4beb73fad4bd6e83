package device

import (
	"errors"
	"slices"
	"sync"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// endedSession records how a session ended. Its consumer may have been unreachable at that time, and may later try
// to resume the session.
type endedSession struct {
	why session.CloseError
	// fromDevice and toDevice count lost bytes that the consumer may not know about.
	fromDevice, toDevice uint64
	unknown              bool   // an unknown number of further bytes from the device may be lost
	bits                 uint64 // Bits of the KindGap control that reports the loss
	// deviceID is the device's core.id. opens and deliveredUpTo are the values of core.opens and core.fromPort up
	// to which the losses have been counted.
	deviceID      uint64
	opens         int64
	deliveredUpTo uint64
}

// sessionKey identifies a session. It includes the peer, so that a consumer cannot query another host's sessions.
type sessionKey struct {
	peer identity.NodeID
	id   session.ID
}

// EndedSessions remembers the most recently ended sessions of all devices on a host. The zero value is ready for
// use. It is safe for concurrent use.
type EndedSessions struct {
	mu    sync.Mutex
	order []sessionKey
	byKey map[sessionKey]endedSession
}

// maxEnded limits how many sessions are remembered. If a consumer resumes a forgotten session, the owner reports a
// gap of unknown size.
const maxEnded = 64

func (g *EndedSessions) add(peer identity.NodeID, id session.ID, ended endedSession) {
	g.mu.Lock()
	defer g.mu.Unlock()
	key := sessionKey{peer, id}
	if g.byKey == nil {
		g.byKey = map[sessionKey]endedSession{}
	}
	if _, exists := g.byKey[key]; !exists {
		g.order = append(g.order, key)
	}
	g.byKey[key] = ended
	if len(g.order) > maxEnded {
		g.dropOldest()
	}
}

// dropOldest drops the oldest session of the consumer that has the most entries. A consumer that constantly opens
// and closes a device therefore evicts only its own sessions.
func (g *EndedSessions) dropOldest() {
	counts := map[identity.NodeID]int{}
	busiest := g.order[0].peer
	for _, key := range g.order {
		counts[key.peer]++
		if counts[key.peer] > counts[busiest] {
			busiest = key.peer
		}
	}
	oldest := slices.IndexFunc(g.order, func(key sessionKey) bool { return key.peer == busiest })
	delete(g.byKey, g.order[oldest])
	g.order = slices.Delete(g.order, oldest, oldest+1)
}

// find returns the record of an ended session, and whether there is one.
func (g *EndedSessions) find(peer identity.NodeID, id session.ID) (endedSession, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	ended, ok := g.byKey[sessionKey{peer, id}]
	return ended, ok
}

// checkReopen returns an error if the session was kicked, and therefore must not start again. Without this check,
// a consumer that was kicked while it was unreachable would take the device back. Also, if one program sent two
// OPENs, the older one could arrive last and win.
func (g *EndedSessions) checkReopen(peer identity.NodeID, id session.ID) error {
	ended, ok := g.find(peer, id)
	if !ok || !errors.Is(&ended.why, session.CodeKicked) {
		return nil
	}
	return &ended.why
}
