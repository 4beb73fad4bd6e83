package pty

import (
	"sync"
	"sync/atomic"
	"time"
)

// lastClose infers from the count of opens that the last program has closed the terminal. If the next one opens it
// at once, the master never reports that close.
type lastClose struct {
	// isMiscounted is true until the master reports a close, if the terminal was adopted or several programs have had it
	// open. inotify merges the events of concurrent programs.
	isMiscounted atomic.Bool

	mu sync.Mutex
	at time.Time
}

// note records a program's close, after which others have the terminal open.
func (c *lastClose) note(others int32) {
	if others > 0 {
		c.isMiscounted.Store(true)
	} else if !c.isMiscounted.Load() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.at = time.Now()
	}
}

// LastClose returns when the last program probably closed the terminal, even if Read has not returned Closed. It is zero
// if there was no such close. The result is only a hint.
func (p *PTY) LastClose() time.Time {
	p.watch.catchUp()
	p.lastClose.mu.Lock()
	defer p.lastClose.mu.Unlock()
	return p.lastClose.at
}
