package pty

import (
	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/line"
)

// hasCustomFrame reports whether s has data bits or parity that a pseudoterminal does not take.
func hasCustomFrame(s line.Settings) bool { return s.DataBits != 8 || s.Parity != line.ParityNone }

// prepareSoon calls prepareOpen when no app has opened or closed the terminal for repairDelay.
// Apps often open it again right after a close.
func (p *PTY) prepareSoon() {
	if p.isCustomFrame.Load() {
		p.prepareTimer.Reset(repairDelay)
	}
}

// prepareOpen clears CLOCAL of a closed terminal; see "Parity" in the package comment. It runs on
// a timer, because the caller of Read may be busy with the bytes of the last app.
func (p *PTY) prepareOpen() {
	p.mu.Lock()
	defer p.mu.Unlock()
	_ = p.control(func(fd int) error { // fails only if closed
		t, err := unix.IoctlGetTermios(fd, unix.TCGETS2)
		if err != nil || t.Cflag&unix.CLOCAL == 0 {
			return err
		}
		events, err := poll(fd)
		if err != nil || events&unix.POLLHUP == 0 {
			return err
		}
		t.Cflag &^= unix.CLOCAL
		if err = unix.IoctlSetTermios(fd, unix.TCSETS2, t); err == nil && events&unix.POLLPRI == 0 {
			discardReport(fd)
		}
		return err
	})
}

// discardReport drops the kernel's report of something that the package has done itself. One byte
// takes the report and no data. The read does not wait, so no signal interrupts it.
func discardReport(master int) {
	var report [1]byte
	_, _ = unix.Read(master, report[:])
}
