package port

import "golang.org/x/sys/unix"

// fixedParity is the flag for mark and space parity.
const fixedParity = unix.CMSPAR

func getModes(fd int) (*unix.Termios, error) { return unix.IoctlGetTermios(fd, unix.TCGETS2) }
func setModes(fd int, t *unix.Termios) error { return unix.IoctlSetTermios(fd, unix.TCSETS2, t) }
func flush(fd, queue int) error              { return unix.IoctlSetInt(fd, unix.TCFLSH, queue) }

// drain waits until the chip has sent its bytes. With an argument other than 0, TCSBRK sends no break.
func drain(fd int) error { return unix.IoctlSetInt(fd, unix.TCSBRK, 1) }

// leaveUnusualSpeed does nothing, because Linux accepts new modes at any speed.
func leaveUnusualSpeed(int) error { return nil }

// isExclusive reports whether a program has set TIOCEXCL.
func isExclusive(fd int) bool {
	exclusive, _ := unix.IoctlGetInt(fd, unix.TIOCGEXCL)
	return exclusive != 0
}

// isPTY recognises a PTY slave by its device number (Documentation/admin-guide/devices.txt).
func isPTY(fd int) bool {
	var stat unix.Stat_t
	if unix.Fstat(fd, &stat) != nil {
		return false
	}
	major := unix.Major(uint64(stat.Rdev)) // 32 bits on some architectures
	return major >= 136 && major <= 143
}
