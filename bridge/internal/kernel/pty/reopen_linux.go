package pty

import (
	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/line"
)

// hasCustomFrame reports whether s has parity or fewer than 8 data bits. A pseudoterminal supports neither.
func hasCustomFrame(s line.Settings) bool { return s.DataBits != 8 || s.Parity != line.ParityNone }

// prepareSoon schedules prepareOpen if the device has a custom frame. prepareOpen runs once no program
// has opened or closed the terminal for repairDelay, because programs often reopen it right after a
// close.
func (p *PTY) prepareSoon() {
	if p.isCustomFrame.Load() {
		p.prepareTimer.Reset(repairDelay)
	}
}

// prepareOpen clears CLOCAL on a closed terminal; see "Parity" in the package comment. It runs on a
// timer, because the caller of Read may still be busy with the bytes of the previous program.
func (p *PTY) prepareOpen() {
	p.mu.Lock()
	defer p.mu.Unlock()
	_ = p.control(func(fd int) error { // errors are ignored; they occur only if the PTY is closed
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

// discardReport drops the status report that the package's own action has caused. A read of one byte
// consumes the report and no data. The read does not block, so a signal cannot interrupt it.
func discardReport(master int) {
	var report [1]byte
	_, _ = unix.Read(master, report[:])
}
