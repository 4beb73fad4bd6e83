package members

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// An exchange that failed is tried again after pauses that grow from exchangePause to exchangeLast.
// Then package contact tries the member again, if it is still missing.
const (
	exchangePause = 500 * time.Millisecond
	exchangeLast  = 4 * time.Second
)

// due is what exchangeLoop has to do. It is safe for concurrent use; the lock is a leaf.
type due struct {
	wake chan struct{}

	mu      sync.Mutex
	members map[identity.NodeID]struct{} // to exchange memberships with
	spread  bool                         // our record has changed
}

func (d *due) add(what func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	what()
	select {
	case d.wake <- struct{}{}:
	default:
	}
}

// take returns what is due, and forgets it.
func (d *due) take() (ids []identity.NodeID, spread bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for id := range d.members {
		ids = append(ids, id)
	}
	clear(d.members)
	slices.SortFunc(ids, identity.NodeID.Compare)
	spread, d.spread = d.spread, false
	return ids, spread
}

// exchangeWith has memberships exchanged with a member.
func (m *Members) exchangeWith(id identity.NodeID) {
	m.due.add(func() { m.due.members[id] = struct{}{} })
}

// exchangeLoop exchanges memberships with the members that were just reached, and spreads our record
// when it has changed.
func (m *Members) exchangeLoop(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.due.wake:
			ids, spread := m.due.take()
			if spread {
				m.cfg.Spread()
			}
			for _, id := range ids {
				running.Go(func() { m.exchange(ctx, id) })
			}
		}
	}
}

func (m *Members) exchange(ctx context.Context, id identity.NodeID) {
	for pause := exchangePause; ; pause *= 2 {
		var together bool
		m.do(func() { together = m.liveness[id].gossipAlive })
		err := m.cfg.Exchange(ctx, id, together)
		if err == nil {
			return
		}
		m.log.Debug("membership exchange failed", "node", id.Short(), "err", err)
		if pause > exchangeLast {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}
