package listener

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/chans"
)

// slotTimeout is how long a new client waits for the place of one that has closed.
const slotTimeout = 5 * time.Second

// arrivals are the clients of a listener, in the order in which they came. It bounds their number.
// It also keeps the bytes of short connections in that order: a client waits for each earlier one
// that has sent bytes, until that one calls Pass. A silent client delays nobody.
type arrivals struct {
	slots chan struct{} // has a token for each client

	mu  sync.Mutex
	all []*Conn
}

func newArrivals(limit int) *arrivals { return &arrivals{slots: make(chan struct{}, limit)} }

// enter adds a client. It returns false if there is no room. If a client has closed, enter hurries
// it and waits for its place. Meanwhile later connections wait in the kernel, in their order.
func (a *arrivals) enter(ctx context.Context, c *Conn) bool {
	if len(a.slots) == cap(a.slots) && !a.reclaimSlot() {
		return false
	}
	select {
	case a.slots <- struct{}{}:
	case <-time.After(slotTimeout):
		return false
	case <-ctx.Done():
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	c.arrivals = a
	c.passed = make(chan struct{})
	a.all = append(a.all, c)
	return true
}

// reclaimSlot makes the oldest client that has closed stop waiting for a reply. It reports whether
// there will be room.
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
	c.Pass()
	a.mu.Lock()
	defer a.mu.Unlock()
	a.all = slices.DeleteFunc(a.all, func(other *Conn) bool { return other == c })
	<-a.slots
}

// Ahead returns a channel that is closed when the client that c waits for has passed; nil: c waits
// for none.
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

// Pass lets later clients go on. Only the client's own goroutine calls it.
func (c *Conn) Pass() {
	if !c.HasPassed() {
		close(c.passed)
	}
}

// HasPassed reports whether Pass was called.
func (c *Conn) HasPassed() bool {
	return chans.IsClosed(c.passed) || c.arrivals == nil
}
