package recovery

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/chans"
	"github.com/serialspan/serialspan/mesh/internal/reconnect"
)

// Queue gives a reconnect.Machine a lock and a clock. It implements paths.Pacer and gossip.Pacer. No other lock is
// acquired while its lock is held, so those packages may call it with their own locks held.
type Queue struct {
	start time.Time
	wake  chan struct{} // wakes Hub.Run

	mu       sync.Mutex
	machine  reconnect.Machine
	advanced chan struct{} // closed and replaced when a member may have reached a later stage
	isClosed bool
}

// NewQueue returns a Queue in which no member is waiting.
func NewQueue() *Queue {
	return &Queue{start: time.Now(), wake: make(chan struct{}, 1), advanced: make(chan struct{})}
}

func (q *Queue) now() time.Duration { return time.Since(q.start) }

// Stage returns how far a member's reconnection has come.
func (q *Queue) Stage(id identity.NodeID) reconnect.Stage {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.machine.Stage(id)
}

// IsPacing is reconnect.Machine.IsPacing.
func (q *Queue) IsPacing(id identity.NodeID) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.machine.IsPacing(id)
}

// TrySearch implements paths.Pacer.
func (q *Queue) TrySearch(id identity.NodeID, size int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.machine.TrySearch(q.now(), id, size)
}

// Responded implements paths.Pacer.
func (q *Queue) Responded(r reconnect.Response) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.machine.Responded(q.now(), r)
}

// Forget implements paths.Pacer.
func (q *Queue) Forget(id identity.NodeID) {
	q.change(func(m *reconnect.Machine) { m.Forget(id) })
}

// HasBacklog implements gossip.Pacer.
func (q *Queue) HasBacklog() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.machine.HasBacklog()
}

// AwaitFlood implements gossip.Pacer.
func (q *Queue) AwaitFlood(ctx context.Context, size int) bool {
	for {
		q.mu.Lock()
		isAllowed := q.machine.TryFlood(q.now(), size)
		q.mu.Unlock()
		chans.Signal(q.wake)

		if isAllowed {
			return true
		}
		if !chans.Sleep(ctx, reconnect.TickInterval) {
			return false
		}
	}
}

// change calls edit with the lock held, and wakes everybody who waits for the machine.
func (q *Queue) change(edit func(*reconnect.Machine)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	edit(&q.machine)
	q.wakeDials()
	chans.Signal(q.wake)
}

func (q *Queue) tick(clusterSize int) (actions []reconnect.Action, isBusy bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	actions, isBusy = q.machine.Tick(q.now(), clusterSize)
	if slices.ContainsFunc(actions, func(a reconnect.Action) bool { return a.Kind == reconnect.Connect }) {
		q.wakeDials()
	}
	return actions, isBusy
}

// want reports whether a stream to a member may be opened. If not, ask again when advanced is closed.
func (q *Queue) want(id identity.NodeID) (mayOpen bool, advanced <-chan struct{}) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.isClosed || q.machine.Want(id), q.advanced
}

// close lets all dials proceed, so that they fail like any other dial after the end of the mesh.
func (q *Queue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.isClosed = true
	q.wakeDials()
}

// wakeDials wakes the callers of want. The caller holds mu.
func (q *Queue) wakeDials() {
	close(q.advanced)
	q.advanced = make(chan struct{})
}
