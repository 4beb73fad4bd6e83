//go:build darwin || freebsd

package port

import (
	"errors"
	"runtime"

	"golang.org/x/sys/unix"
)

const (
	// fixedParity is 0, because these systems have no mark or space parity.
	fixedParity = 0
	// setSpeed is IOSSIOSPEED of macOS, IOKit/serial/ioss.h.
	setSpeed = 0x80045402
)

func getModes(fd int) (*unix.Termios, error) { return unix.IoctlGetTermios(fd, unix.TIOCGETA) }
func flush(fd, queue int) error              { return unix.IoctlSetPointerInt(fd, unix.TIOCFLUSH, queue) }
func drain(fd int) error                     { return unix.IoctlSetInt(fd, unix.TIOCDRAIN, 0) }

// setModes sets the termios modes. A macOS driver refuses modes with an unusual speed, such as 460800.
// That speed must be set with a separate ioctl.
func setModes(fd int, t *unix.Termios) error {
	err := unix.IoctlSetTermios(fd, unix.TIOCSETA, t)
	if runtime.GOOS != "darwin" || !errors.Is(err, unix.EINVAL) {
		return err
	}
	if err := setAtUsualSpeed(fd, *t); err != nil {
		return err
	}
	return unix.IoctlSetPointerInt(fd, setSpeed, int(t.Ospeed))
}

// leaveUnusualSpeed sets a usual speed if the driver refuses the current modes. This is needed because
// the library writes the current modes back before it sets a new speed.
func leaveUnusualSpeed(fd int) error {
	t, err := getModes(fd)
	if err != nil || unix.IoctlSetTermios(fd, unix.TIOCSETA, t) == nil {
		return err
	}
	return setAtUsualSpeed(fd, *t)
}

func setAtUsualSpeed(fd int, t unix.Termios) error {
	t.Ispeed = unix.B9600
	t.Ospeed = unix.B9600
	return unix.IoctlSetTermios(fd, unix.TIOCSETA, &t)
}

// isExclusive returns false: the system does not say whether a program has set TIOCEXCL.
func isExclusive(int) bool { return false }

// isPTY returns false. A PTY needs no special handling on these systems, because its TIOCEXCL ends with
// the last close.
func isPTY(int) bool { return false }
