package pty

import (
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/line"
)

// Show makes an untouched terminal show these settings, as soon as no app has it open. Read does
// that, and returns LineShown. A touched terminal only learns whether the device has parity. Show
// does nothing if s is not valid. It does not block.
func (p *PTY) Show(s line.Settings) {
	if s.Check() != nil {
		return
	}
	p.toShow.Store(&s)
	p.watch.signal()
	if p.framed.Swap(hasFrame(s)) != hasFrame(s) {
		p.prepareSoon()
	}
}

// MarkTouched says that the terminal's settings come from an app, which set them before Open or
// Adopt. Call it before the first Read.
func (p *PTY) MarkTouched() { p.touched = true }

// refresh gives an untouched, closed terminal the settings s. It returns no event if an app has
// opened the terminal meanwhile.
//
// Linux can't hold back an open. If an app opens and sets the terminal between two system calls
// of refresh, its settings are lost, as in a repair.
func (p *PTY) refresh(s line.Settings) (event Event, err error) {
	modes := p.modes
	makeInitial(&modes, s)
	p.mu.Lock()
	defer p.mu.Unlock()
	err = p.control(func(fd int) error {
		if events, err := poll(fd); err != nil || !isIdle(events) {
			return err
		}
		if err := unix.IoctlSetTermios(fd, unix.TCSETS2, &modes); err != nil {
			return fmt.Errorf("set terminal: %w", err)
		}
		takeReport(fd)
		p.framing = s
		p.describe(&modes, &p.last)
		event = p.last
		event.What = LineShown
		return nil
	})
	return event, err
}
