package members

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/chans"
)

// An exchange that failed is tried again after pauses that grow from exchangePause to exchangeLast.
// Then package contact tries the member again, if it is still missing.
const (
	firstRetryPause = 500 * time.Millisecond
	maxRetryPause   = 4 * time.Second
)

// When a whole site starts, a host completes many handshakes at once. Exchanges therefore take
// turns: the first few bring the whole member list, and the rest only have to compare secrets.
const (
	// exchangeSlots is how many exchanges have their turn at a time.
	exchangeSlots = 2
	// After longestTurn an exchange continues without its turn, so a silent member cannot block the others.
	maxSlotTime = time.Second
)

// pendingWork is what exchangeLoop has to do. It is safe for concurrent use; the lock is a leaf.
type pendingWork struct {
	wake chan struct{}

	mu            sync.Mutex
	members       map[identity.NodeID]struct{} // to exchange memberships with
	recordChanged bool                         // our record has changed
}

func (d *pendingWork) add(edit func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	edit()
	chans.Signal(d.wake)
}

// drain returns what is due, and forgets it.
func (d *pendingWork) drain() (ids []identity.NodeID, recordChanged bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	ids = slices.SortedFunc(maps.Keys(d.members), identity.NodeID.Compare)
	clear(d.members)
	recordChanged = d.recordChanged
	d.recordChanged = false
	return ids, recordChanged
}

// exchangeWith has memberships exchanged with a member.
func (m *Members) exchangeWith(id identity.NodeID) {
	m.pending.add(func() { m.pending.members[id] = struct{}{} })
}

// exchangeLoop exchanges memberships with the members that were just reached, and spreads our record
// when it has changed. It runs at most one goroutine for each member, and joins them.
func (m *Members) exchangeLoop(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	slots, ended := make(chan struct{}, exchangeSlots), make(chan *exchange)
	active := make(map[identity.NodeID]*exchange)
	start := func(e *exchange) {
		active[e.peer] = e
		running.Go(func() {
			e.run(ctx)
			select {
			case ended <- e:
			case <-ctx.Done():
			}
		})
	}
	for {
		select {
		case <-ctx.Done():
			return
		case e := <-ended:
			delete(active, e.peer)
			if len(e.again) > 0 {
				start(e)
			}
		case <-m.pending.wake:
			ids, recordChanged := m.pending.drain()
			if recordChanged {
				m.cfg.GossipRecord()
			}
			for _, id := range ids {
				if e := active[id]; e != nil {
					e.requestAgain()
				} else {
					start(&exchange{members: m, peer: id, slots: slots, again: make(chan struct{}, 1)})
				}
			}
		}
	}
}

// exchange is the exchange of memberships with one member, including its retries.
type exchange struct {
	members *Members
	peer    identity.NodeID
	slots   chan struct{} // a semaphore that all exchanges share
	again   chan struct{} // has a value if a request has come since the latest attempt began
}

// requestAgain asks for an attempt that begins after this call, since the member may have restarted.
func (e *exchange) requestAgain() {
	chans.Signal(e.again)
}

// run makes attempts until one succeeds, the retries are used up, or ctx ends.
func (e *exchange) run(ctx context.Context) {
	for pause := firstRetryPause; ; {
		err := e.attempt(ctx)
		if err == nil {
			return
		}
		e.members.log.Debug("membership exchange failed", "node", e.peer.Short(), "err", err)
		if pause > maxRetryPause {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-e.again:
			pause = firstRetryPause
		case <-time.After(pause):
			pause *= 2
		}
	}
}

// attempt waits for a turn, and then calls Config.Exchange.
func (e *exchange) attempt(ctx context.Context) error {
	select {
	case e.slots <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	releaseSlot := sync.OnceFunc(func() { <-e.slots })
	defer releaseSlot()
	defer time.AfterFunc(maxSlotTime, releaseSlot).Stop()
	select {
	case <-e.again: // this attempt serves that request too
	default:
	}
	m := e.members
	var together bool
	m.withLock(func() { together = m.liveness[e.peer].gossipAlive })
	return m.cfg.Exchange(ctx, e.peer, together)
}
