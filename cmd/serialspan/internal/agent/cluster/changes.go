package cluster

import (
	"sync"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
)

// Changes signals watchers that something may have changed. Its zero value works.
type Changes struct {
	mu       sync.Mutex
	watchers map[chan struct{}]struct{}
}

// Notify wakes all watchers.
func (c *Changes) Notify() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for watcher := range c.watchers {
		chans.Signal(watcher)
	}
}

// Watch returns a channel that receives a signal after each change, and a function that stops the signals.
func (c *Changes) Watch() (signals <-chan struct{}, stop func()) {
	watcher := make(chan struct{}, 1)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.watchers == nil {
		c.watchers = map[chan struct{}]struct{}{}
	}
	c.watchers[watcher] = struct{}{}
	return watcher, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.watchers, watcher)
	}
}

// Throttle limits the CPU share of a watcher, which pauses after each round of its work. A round's duration
// includes waits for the disk and for the CPU, so a single round may be slow by chance. The pause is therefore
// based on the shorter of the last two rounds.
type Throttle struct {
	Factor  int           // the pause is Factor times the duration of a round
	Longest time.Duration // maximum pause
	last    time.Duration // duration of the previous round
}

// PauseAfter returns the pause after a round, given that round's duration.
func (t *Throttle) PauseAfter(took time.Duration) time.Duration {
	usual := min(took, t.last)
	t.last = took
	return min(time.Duration(t.Factor)*usual, t.Longest)
}
