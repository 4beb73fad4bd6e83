package pty

import (
	"sync"
	"sync/atomic"
	"time"
)

// lastClose infers from the count of opens that the last program has closed the terminal. If the next one opens it
// at once, the master never reports that close.
type lastClose struct {
	isMiscounted atomic.Bool // programs may have opened the terminal before the watch began

	mu sync.Mutex
	at time.Time
}

// note records a program's close, after which others have the terminal open.
func (c *lastClose) note(others int32) {
	if others <= 0 && !c.isMiscounted.Load() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.at = time.Now()
	}
}

// LastClose returns when the last program probably closed the terminal, even if Read has not returned Closed. It is zero
// if there was no such close. The result is only a hint, because inotify can merge the events of concurrent programs.
func (p *PTY) LastClose() time.Time {
	p.watch.catchUp()
	p.lastClose.mu.Lock()
	defer p.lastClose.mu.Unlock()
	return p.lastClose.at
}
