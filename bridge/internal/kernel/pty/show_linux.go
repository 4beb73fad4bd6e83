package pty

import (
	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/bridge/line"
)

// Show gives an untouched terminal the settings s, as soon as no program has it open. Read applies them
// and returns LineShown. For a touched terminal, Show only records whether the device has parity or
// fewer than 8 data bits. Show does nothing if s is invalid, and it does not block.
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

// MarkTouched records that the terminal's settings were chosen by a program, before Open or Adopt was
// called. Call it before the first Read.
func (p *PTY) MarkTouched() { p.reader.touched = true }
