// Package intercept lets a program use remote devices as if they were local UARTs, without root and
// without a kernel module. Each device appears as a PTY. This process uses seccomp user notification to
// handle the program's ioctls for parity, data bits, modem lines and break.
// This package is part of the agent, and is not designed for use in other programs.
//
// It is the core of "serialspan run", and needs Linux. It is not a security boundary. The setuid bit has
// no effect in intercepted programs.
package intercept

import (
	"io/fs"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
)

// Device is a device to open.
type Device struct {
	Name string // NAME or NAME@NODE
	Link string // the absolute path of the symbolic link to create; if empty, a temporary directory is used
	Take client.Take
	// Wait makes Open wait while the device is in use. The device is then never taken, regardless of Take.
	Wait bool
	// Hangup cannot be client.HangupReplug. With Wait, HangupAuto acts like HangupOutage, and HangupNever is an error.
	Hangup client.Hangup
	// AnswerWithin is the deadline for the response to a Modbus request; see client.AttachmentSpec.
	AnswerWithin time.Duration
	// Mode holds the permission bits of the PTY; 0 means 0600. GID is the PTY's group if HasGID is set.
	Mode   fs.FileMode
	GID    int
	HasGID bool
}
