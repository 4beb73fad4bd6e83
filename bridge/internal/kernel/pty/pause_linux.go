package pty

import "golang.org/x/sys/unix"

// PauseOutput keeps programs from writing until resume is called, as a full buffer would. So a program that reads
// meanwhile has not sent anything new. ok is false if the package does not hold the slave.
//
// Pause only for a moment: a write without blocking fails with EAGAIN, and a program's close is noticed afterwards.
func (p *PTY) PauseOutput() (resume func(), ok bool) {
	p.order.slave.with(func(slave int) { resume, ok = pauseOutput(slave) })
	return resume, ok
}

// PauseOutput is like PTY.PauseOutput.
func (b *Bare) PauseOutput() (resume func(), ok bool) {
	_ = b.Slave.Control(func(slave uintptr) { resume, ok = pauseOutput(int(slave)) })
	return resume, ok
}

// pauseOutput works on a copy of the descriptor, because the original may be closed before resume is called.
func pauseOutput(slave int) (resume func(), ok bool) {
	fd, err := unix.FcntlInt(uintptr(slave), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, false
	}
	if err := unix.IoctlSetInt(fd, unix.TCXONC, unix.TCOOFF); err != nil {
		_ = unix.Close(fd)
		return nil, false
	}

	return func() {
		resumeOutput(fd)
		_ = unix.Close(fd)
	}, true
}

// resumeOutput ends a pause. It fails only if the terminal was hung up.
func resumeOutput(slave int) { _ = unix.IoctlSetInt(slave, unix.TCXONC, unix.TCOON) }
