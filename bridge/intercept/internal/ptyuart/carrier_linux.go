package ptyuart

import (
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/bridge/internal/link"
)

// carrier decides whether a drop of DCD concerns the program that has a terminal open. A modem drops
// DCD after a close has lowered DTR, and that report may arrive after the next open.
type carrier struct {
	opened atomic.Pointer[position] // of the control for the open; nil: no program has the terminal open
	lost   chan struct{}            // has a value when the terminal must be hung up
}

// position is an offset in a session.
type position struct {
	link *link.Link
	end  uint64
}

// watch notes an open, whose control l has just taken.
func (c *carrier) watch(l *link.Link) {
	sent, _ := l.Offsets()
	c.opened.Store(&position{l, sent})
}

func (c *carrier) ignore() { c.opened.Store(nil) }

// noteCarrierDrop asks for a hang-up if a program has cleared CLOCAL (termios(3)). It does not block.
func (t *terminal) noteCarrierDrop() {
	opened := t.carrier.opened.Load()
	if opened == nil {
		return
	}
	if _, acknowledged := opened.link.Offsets(); acknowledged < opened.end && opened.link == t.use.Link() {
		return
	}
	if modes, err := t.modes(); err == nil && modes.Cflag&unix.CLOCAL == 0 {
		chans.Signal(t.carrier.lost)
	}
}
