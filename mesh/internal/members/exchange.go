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

// A failed exchange is retried after pauses that double from firstRetryPause to maxRetryPause. After that,
// package contact tries to reach the member again if it is still missing.
const (
	firstRetryPause = 500 * time.Millisecond
	maxRetryPause   = 4 * time.Second
)

// When a whole site starts, a host completes many handshakes at the same time. Limiting the concurrent
// exchanges saves traffic: the first few fetch the whole member list, and the rest only have to compare
// secrets.
const (
	// exchangeSlots is how many exchanges may hold a slot at the same time.
	exchangeSlots = 2
	// After maxSlotTime an exchange releases its slot and continues, so that a silent member cannot block the
	// others.
	maxSlotTime = time.Second
)

// pendingWork is the work that is waiting for exchangeLoop. It is safe for concurrent use. No other lock is
// acquired while its lock is held.
type pendingWork struct {
	wake chan struct{}

	mu            sync.Mutex
	members       map[identity.NodeID]struct{} // the members that need an exchange
	recordChanged bool                         // our record has changed, and must be gossiped
}

func (d *pendingWork) add(edit func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	edit()
	chans.Signal(d.wake)
}

// drain returns the pending work and clears it.
func (d *pendingWork) drain() (ids []identity.NodeID, recordChanged bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	ids = slices.SortedFunc(maps.Keys(d.members), identity.NodeID.Compare)
	clear(d.members)
	recordChanged = d.recordChanged
	d.recordChanged = false
	return ids, recordChanged
}

// exchangeWith schedules an exchange of member lists with a member.
func (m *Members) exchangeWith(id identity.NodeID) {
	m.pending.add(func() { m.pending.members[id] = struct{}{} })
}

// exchangeLoop runs the scheduled exchanges, and gossips our record after it has changed. It runs at most one
// goroutine for each member, and waits for them before it returns.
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

// exchange is the exchange of member lists with one member, including its retries.
type exchange struct {
	members *Members
	peer    identity.NodeID
	slots   chan struct{} // a semaphore that all exchanges share
	again   chan struct{} // holds a value if another exchange was requested after the latest attempt began
}

// requestAgain requests an attempt that begins after this call. The running attempt is not enough, because
// the member may have restarted since it began.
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

// attempt waits for a free slot, and then calls Config.Exchange.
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
	case <-e.again: // this attempt also satisfies a pending request
	default:
	}
	m := e.members
	var together bool
	record, _ := m.cfg.Roster.Get(e.peer)
	m.withLock(func() { together = m.liveness[e.peer].gossipAlive && !m.hubList.isNeededFrom(record) })
	err := m.cfg.Exchange(ctx, e.peer, together)
	if err == nil && !together && record.IsHub() {
		m.withLock(func() { m.hubList.isFetched = true })
	}
	return err
}
