// Package intercept gives a program remote devices as if they were local UARTs, without root and
// without a kernel module. Each device is a PTY. This process answers the program's ioctls on it by
// seccomp user notification: parity, data bits, modem lines and break.
// This package is part of the agent, and is not designed for use in other programs.
//
// It is the core of "serialspan run", and no security boundary. setuid has no effect in the programs.
// It needs Linux.
package intercept

import (
	"io/fs"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
)

// Device is a device to open.
type Device struct {
	Name string // NAME or NAME@NODE
	Link string // absolute path of a symbolic link to make; empty: one in a temporary directory
	Take client.Take
	// Wait makes Open wait while the device is in use. The device is then never taken, regardless of Take.
	Wait bool
	// AnswerWithin is as in client.AttachmentSpec.
	AnswerWithin time.Duration
	// Mode are the permission bits of the PTY; 0: 0600. GID is its group, if HasGID.
	Mode   fs.FileMode
	GID    int
	HasGID bool
}
