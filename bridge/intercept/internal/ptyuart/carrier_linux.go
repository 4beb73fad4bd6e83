package ptyuart

import (
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
)

// carrier decides whether a drop of DCD affects the program that currently has the terminal open. A
// modem drops DCD when a close lowers DTR, and the report of that drop may arrive after the next
// program's open.
type carrier struct {
	opened atomic.Pointer[position] // the position just after the control for the open; nil while no program has the terminal open
	lost   chan struct{}            // holds a value when the terminal must be hung up
}

// position is an offset in the stream that a session sends.
type position struct {
	link *link.Consumer
	end  uint64
}

// watch records that a program has opened the terminal. Call it right after the control for that open
// has been queued on l.
func (c *carrier) watch(l *link.Consumer) {
	sent, _ := l.Offsets()
	c.opened.Store(&position{l, sent})
}

func (c *carrier) ignore() { c.opened.Store(nil) }

// noteCarrierDrop requests a hang-up if the program has cleared CLOCAL (termios(3)). It ignores a drop
// that is reported before the owner has acknowledged the program's open. It does not block.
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
