package pty

import (
	"github.com/serialspan/serialspan/bridge/internal/chans"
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
	chans.Signal(p.watch.activity)
	if p.isCustomFrame.Swap(hasCustomFrame(s)) != hasCustomFrame(s) {
		p.prepareSoon()
	}
}

// MarkTouched says that the terminal's settings come from an app, which set them before Open or
// Adopt. Call it before the first Read.
func (p *PTY) MarkTouched() { p.reader.touched = true }
