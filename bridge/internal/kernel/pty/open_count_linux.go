package pty

import (
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// reopenTime is how long the count may be 0 before the master reports the close. After that, a program that was not
// counted must have the terminal open.
const reopenTime = 100 * time.Millisecond

// change is the meaning of an inotify event.
type change uint8

const (
	changeOwn       change = iota // the package has opened or closed the slave
	changeOpen                    // a program has opened the terminal
	changeClose                   // a program has closed the terminal, and others may have it open
	changeLastClose               // a program that could write has closed the terminal, and no other handle was open
)

// openCount counts the handles of programs from inotify's events. If the next program opens the terminal at once, this is
// the only sign of the last close. The count is exact for one program at a time, but inotify merges the events of
// concurrent ones. openCount is safe for concurrent use.
type openCount struct {
	mu       sync.Mutex
	programs int
	events   uint64    // the number of events so far
	zeroAt   time.Time // since when programs has been 0, although the master has not reported a close
	closedAt time.Time // see PTY.LastClose

	// Both flags last until the master reports a close, and are set for an adopted terminal.
	isMiscounted bool // a program that could write has closed the terminal while others had it open
	isInexact    bool // handles have overlapped in any way, or the count has proved wrong

	// Events do not say who has caused them. These are the package's own calls that have not been matched with one yet.
	ownOpens, ownCloses int
	isOrderInDoubt      bool // a program's open may have been taken for the package's
}

// note counts an event.
func (c *openCount) note(mask uint32) change {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.events++
	switch {
	case mask&unix.IN_OPEN != 0 && c.ownOpens > 0:
		c.ownOpens--
		return changeOwn
	case mask == unix.IN_CLOSE_NOWRITE && c.ownCloses > 0:
		c.ownCloses--
		return changeOwn
	case mask&unix.IN_OPEN != 0:
		hasHiddenHandle := c.programs == 0 && !c.zeroAt.IsZero() && time.Since(c.zeroAt) > reopenTime
		c.isInexact = c.isInexact || c.programs > 0 || hasHiddenHandle
		c.programs++
		return changeOpen
	}
	return c.noteCloseLocked(mask)
}

func (c *openCount) noteCloseLocked(mask uint32) change {
	hasLostEvents := mask == unix.IN_CLOSE
	c.isInexact = c.isInexact || c.programs != 1 || hasLostEvents
	c.programs = max(c.programs-1, 0)
	if c.programs == 0 {
		c.zeroAt = time.Now()
	}
	if mask != unix.IN_CLOSE_WRITE {
		return changeClose
	}

	c.isMiscounted = c.isMiscounted || c.programs > 0
	if !c.isMiscounted {
		c.closedAt = time.Now()
	}
	if c.isInexact || c.isOrderInDoubt {
		return changeClose
	}
	return changeLastClose
}

// expectOwn announces calls of the package. Its handles must be read-only.
func (c *openCount) expectOwn(opens, closes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ownOpens += opens
	c.ownCloses += closes
	c.isOrderInDoubt = c.isOrderInDoubt || opens > 0
}

// forgetOwn must be called once the events of the announced calls have been read. Older kernels report no open with
// TIOCGPTPEER, so some may be missing.
func (c *openCount) forgetOwn() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ownOpens, c.ownCloses = 0, 0
	c.isOrderInDoubt = false
}

// distrust records that programs may have opened the terminal before the watch began.
func (c *openCount) distrust() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isMiscounted, c.isInexact = true, true
}

// noteOpened records that the master shows an open terminal.
func (c *openCount) noteOpened() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.zeroAt = time.Now()
}

// noteClosed records that the master has reported the last close. The next program may already be counted.
func (c *openCount) noteClosed() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.restartLocked()
}

// noteIdle records that no handle was open after this number of events. That corrects a count that is too high.
func (c *openCount) noteIdle(events uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if events == c.events {
		c.programs = 0
		c.restartLocked()
	}
}

func (c *openCount) restartLocked() {
	c.isMiscounted = false
	c.isInexact = c.programs > 1
	c.zeroAt = time.Time{}
}

func (c *openCount) state() (programs int, events uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.programs, c.events
}

// recount sets the count to 0 if the terminal is closed.
func (p *PTY) recount(master int) {
	p.watch.catchUp()
	_, events := p.opens.state()
	if pollNow(master)&unix.POLLHUP != 0 {
		p.watch.catchUp()
		p.opens.noteIdle(events)
	}
}

// LastClose returns when the last program probably closed the terminal, even if Read has not returned Closed. It is zero
// if there was no such close. The result is only a hint.
func (p *PTY) LastClose() time.Time {
	p.watch.catchUp()
	p.opens.mu.Lock()
	defer p.opens.mu.Unlock()
	return p.opens.closedAt
}
