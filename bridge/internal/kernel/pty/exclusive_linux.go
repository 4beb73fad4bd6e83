package pty

import (
	"errors"
	"syscall"

	"golang.org/x/sys/unix"
)

// ErrExclusive is returned by Read when programs can no longer open the terminal. The last program left
// TIOCEXCL set, and this process is not permitted to clear it. The caller must create a new terminal.
var ErrExclusive = errors.New("pseudoterminal is closed, but still exclusive")

// clearExclusive clears TIOCEXCL on a closed terminal, as the last close of a serial port does. While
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
	// The next program has opened the terminal in the meantime, and probably set the flag itself.
	// Restore the flag.
	return p.withSlave(master, func(slave int) error { return unix.IoctlSetInt(slave, unix.TIOCEXCL, 0) })
}

// checkExclusive calls clearExclusive if a program has closed the terminal since the last check. That
// includes a close for which Read returned no event.
func (p *PTY) checkExclusive(master int) error {
	if !p.closedByProgram.Swap(false) {
		return nil
	}
	if err := p.clearExclusive(master); !errors.Is(err, unix.EBUSY) {
		return nil // other errors are retried after the next program's close
	}
	if events, err := poll(master); err != nil || !isIdle(events) {
		return err // a new program has opened the terminal, and the flag may be its own
	}
	return ErrExclusive
}

// resetAfterClose prepares a closed terminal for the next program. If TIOCEXCL prevents that, it returns
// nil, and checkExclusive handles the terminal later.
func (p *PTY) resetAfterClose(master int) error {
	err := p.discardInput(master)
	if err == nil {
		_ = p.clearExclusive(master) // if this fails, checkExclusive tries again
	}
	p.closedByProgram.Store(true)
	if errors.Is(err, unix.EBUSY) {
		return nil
	}
	return err
}

// withSlave opens the slave, calls f, and closes the slave again. The slave must not be held. It is opened read-only,
// which helps openCount to distinguish this close from that of a program.
func (p *PTY) withSlave(master int, f func(slave int) error) error {
	// Prevent forks. A new child process would share the slave until its exec, and would be mistaken for
	// a program that uses the terminal.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()

	if p.watch != nil {
		p.watch.catchUp()
		defer p.opens.forgetOwn()
		defer p.watch.catchUp()
	}
	p.opens.expectOwn(1, 0)
	slave, err := p.openSlave(master, unix.O_RDONLY)
	if err != nil {
		return err
	}

	err = f(slave)
	p.opens.expectOwn(0, 1)
	closeUnrecorded(slave, p.order.recorder)
	return err
}

// checkExclusiveNode does the job of checkPair for a slave that cannot be opened because of TIOCEXCL. It
// identifies the slave with O_PATH, which does not open the device. That fails if the original mounts
// are gone (see findNode). The path is then accepted, because it has the right number and is also
// exclusive.
func checkExclusiveNode(master int, path string) error {
	peer, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(master), unix.TIOCGPTPEER, unix.O_PATH|unix.O_CLOEXEC)
	if errno != 0 {
		return nil
	}
	defer func() { _ = unix.Close(int(peer)) }()
	return checkNode(int(peer), path)
}
