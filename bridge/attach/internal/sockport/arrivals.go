package sockport

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/chans"
)

// slotTimeout is how long a new client waits for the slot of a client that has closed its connection.
const slotTimeout = 5 * time.Second

// arrivals holds the clients of a listening socket in order of arrival, and limits their number. It also keeps
// the bytes of short connections in that order: a client waits for each earlier client that has sent
// bytes, until the earlier client calls Pass. A client that has sent nothing delays no other client.
type arrivals struct {
	slots chan struct{} // a semaphore that holds one token for each client

	mu  sync.Mutex
	all []*Conn
}

func newArrivals(limit int) *arrivals { return &arrivals{slots: make(chan struct{}, limit)} }

// enter adds a client, and returns false if no slot is available. If all slots are in use but a client
// has closed its connection, enter asks that client to finish and waits for its slot. Meanwhile later
// connections wait in the kernel's queue, in order.
func (a *arrivals) enter(ctx context.Context, c *Conn) bool {
	if len(a.slots) == cap(a.slots) && !a.reclaimSlot() {
		return false
	}
	if !a.takeSlot(ctx) {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	c.arrivals = a
	c.passed = make(chan struct{})
	c.sentAll = make(chan struct{})
	a.all = append(a.all, c)
	return true
}

// takeSlot waits for a slot. It takes a free one even if ctx is done, because a stopping agent hands its clients over to the
// next process.
func (a *arrivals) takeSlot(ctx context.Context) bool {
	select {
	case a.slots <- struct{}{}:
		return true
	default:
	}

	select {
	case a.slots <- struct{}{}:
		return true
	case <-time.After(slotTimeout):
		return false
	case <-ctx.Done():
		return false
	}
}

// reclaimSlot finds the oldest client that has closed its connection, and makes it stop waiting for a
// reply. It reports whether a slot is free or will become free.
func (a *arrivals) reclaimSlot() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	i := slices.IndexFunc(a.all, (*Conn).HasClosed)
	if i >= 0 {
		a.all[i].slotNeeded.Store(true)
	}
	return i >= 0 || len(a.all) < cap(a.slots)
}

func (a *arrivals) leave(c *Conn) {
	c.EndSending()
	a.mu.Lock()
	defer a.mu.Unlock()
	a.all = slices.DeleteFunc(a.all, func(other *Conn) bool { return other == c })
	<-a.slots
}

// Ahead returns a channel to wait on if an earlier client has sent bytes and has not called Pass yet.
// The channel is closed when that client calls Pass. Ahead returns nil if c need not wait.
func (c *Conn) Ahead() <-chan struct{} {
	if c.HasPassed() {
		return nil
	}
	a := c.arrivals
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, earlier := range slices.Backward(a.all[:slices.Index(a.all, c)]) {
		if !earlier.HasPassed() && earlier.hasAnyData() {
			return earlier.passed
		}
	}
	return nil
}

// AheadInGroup is like Ahead, for clients that share the device. A new client then also waits for the last bytes of
// an earlier client that has closed its connection, because the two may be the same program.
func (c *Conn) AheadInGroup() <-chan struct{} {
	if ahead := c.Ahead(); ahead != nil || c.HasPassed() {
		return ahead
	}

	a := c.arrivals
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, earlier := range a.all[:slices.Index(a.all, c)] {
		isSending := earlier.HasPassed() && !chans.IsClosed(earlier.sentAll)
		if isSending && earlier.HasClosed() {
			return earlier.sentAll
		}
	}
	return nil
}

// Behind returns the later clients that have sent bytes, and that have not called EndSending, in order of arrival.
func (c *Conn) Behind() (later []*Conn) {
	a := c.arrivals
	if a == nil {
		return nil
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	for _, other := range a.all[slices.Index(a.all, c)+1:] {
		if other.hasAnyData() && !chans.IsClosed(other.sentAll) {
			later = append(later, other)
		}
	}
	return later
}

// SentAll returns a channel that EndSending closes. That happens at the latest when the client leaves.
func (c *Conn) SentAll() <-chan struct{} { return c.sentAll }

// EndSending calls Pass, and records that no more of the client's bytes will be sent. Only the client's own goroutine
// may call it.
func (c *Conn) EndSending() {
	c.Pass()
	if c.arrivals != nil && !chans.IsClosed(c.sentAll) {
		close(c.sentAll)
	}
}

// Pass lets later clients proceed without waiting for c. Only the client's own goroutine may call it.
func (c *Conn) Pass() {
	if !c.HasPassed() {
		close(c.passed)
	}
}

// HasPassed reports whether Pass was called.
func (c *Conn) HasPassed() bool {
	return chans.IsClosed(c.passed) || c.arrivals == nil
}
