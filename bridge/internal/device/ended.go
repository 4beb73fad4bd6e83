package device

import (
	"errors"
	"slices"
	"sync"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// endedSession is what is remembered of an ended session. Its consumer may have been out of
// reach when it ended, and then asks to resume it.
type endedSession struct {
	why session.CloseError
	// These are the losses of which the consumer may not know.
	fromDevice, toDevice uint64
	unknown              bool   // there may be more from the device
	bits                 uint64 // of its KindGap
	// These are core.id, and the values of core.opens and core.fromPort up to which the losses are counted.
	deviceID      uint64
	opens         int64
	deliveredUpTo uint64
}

// sessionKey identifies a session. It has the peer, so that a consumer can't ask for the
// sessions of others.
type sessionKey struct {
	peer identity.NodeID
	id   session.ID
}

// EndedSessions remembers the last ended sessions of a node, on all its devices. The zero value
// is ready for use. It is safe for concurrent use.
type EndedSessions struct {
	mu    sync.Mutex
	order []sessionKey
	byKey map[sessionKey]endedSession
}

// maxEnded bounds how many are remembered. A consumer that resumes a forgotten session
// is told that an unknown number of bytes is lost.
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

// dropOldest drops the oldest session of the consumer that has most of them. So a consumer
// that opens and closes all the time pushes out only its own sessions.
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

// find returns what is remembered of a session, and whether it is known.
func (g *EndedSessions) find(peer identity.NodeID, id session.ID) (endedSession, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	ended, ok := g.byKey[sessionKey{peer, id}]
	return ended, ok
}

// checkReopen returns an error if a session was kicked and so must not begin again. Without
// this check a consumer that was kicked while it was out of reach would take the device
// back. And of two opens of one application, the older could arrive last and win.
func (g *EndedSessions) checkReopen(peer identity.NodeID, id session.ID) error {
	ended, ok := g.find(peer, id)
	if !ok || !errors.Is(&ended.why, session.CodeKicked) {
		return nil
	}
	return &ended.why
}
