//go:build darwin || freebsd

package terminal

import "golang.org/x/sys/unix"

// The ioctls behind tcgetattr(3) and tcsetattr(3).
const getModes, setModes = unix.TIOCGETA, unix.TIOCSETA
