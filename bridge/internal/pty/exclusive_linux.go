package pty

import (
	"errors"
	"syscall"

	"golang.org/x/sys/unix"
)

// ErrExclusive is the error of Read for a closed terminal that no app can open any more: the last one
// has left TIOCEXCL set, and this process may not clear it. The caller has to make a new terminal.
var ErrExclusive = errors.New("pseudoterminal is closed, but still exclusive")

// clearExclusive clears TIOCEXCL of a closed terminal, as the last close of a serial port does. While
// the flag is set, only a process with CAP_SYS_ADMIN can open the slave; others get EBUSY.
func (p *PTY) clearExclusive(master int) error {
	var wasSet bool
	err := p.withSlave(master, func(slave int) error {
		flag, err := unix.IoctlGetUint32(slave, unix.TIOCGEXCL)
		wasSet = err == nil && flag != 0
		if wasSet {
			err = unix.IoctlSetInt(slave, unix.TIOCNXCL, 0)
		}
		return err
	})
	if err != nil || !wasSet {
		return err
	}
	if events, err := poll(master); err != nil || events&unix.POLLHUP != 0 {
		return err
	}
	// The next app has opened the terminal meanwhile, so the flag was probably its own.
	return p.withSlave(master, func(slave int) error { return unix.IoctlSetInt(slave, unix.TIOCEXCL, 0) })
}

// checkExclusive calls clearExclusive after each close by an app, also by one that Read has never
// noticed.
func (p *PTY) checkExclusive(master int) error {
	if !p.closedByProgram.Swap(false) {
		return nil
	}
	if err := p.clearExclusive(master); !errors.Is(err, unix.EBUSY) {
		return nil // after another error the next app's close gives the next chance
	}
	if events, err := poll(master); err != nil || !isIdle(events) {
		return err // the flag is that of the next app
	}
	return ErrExclusive
}

// resetAfterClose prepares a closed terminal for the next app. It leaves an exclusive one to checkExclusive.
func (p *PTY) resetAfterClose(master int) error {
	err := p.discardInput(master)
	if err == nil {
		_ = p.clearExclusive(master) // checkExclusive tries again
	}
	p.closedByProgram.Store(true)
	if errors.Is(err, unix.EBUSY) {
		return nil
	}
	return err
}

// withSlave opens the slave for a moment. It opens for reading, so that noteUse can tell that close from
// those of nearly all apps.
func (p *PTY) withSlave(master int, f func(slave int) error) error {
	syscall.ForkLock.RLock() // until its exec, a new child would have the slave too, and pass for an app
	defer syscall.ForkLock.RUnlock()
	slave, err := p.openSlave(master, unix.O_RDONLY)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(slave) }()
	p.closedByUs.Store(true)
	return f(slave)
}

// checkExclusiveNode is checkPair for a slave that can't be opened. O_PATH gives its identity without an
// open. If the mounts for that are gone (see findNode), the path counts: it has our number, and it is
// exclusive too.
func checkExclusiveNode(master int, path string) error {
	peer, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(master), unix.TIOCGPTPEER, unix.O_PATH|unix.O_CLOEXEC)
	if errno != 0 {
		return nil
	}
	defer func() { _ = unix.Close(int(peer)) }()
	return checkNode(int(peer), path)
}
