//go:build !portable

package homeassistant

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// limitSilence makes the kernel end a connection whose bytes stay unacknowledged for deadAfter.
func limitSilence(_, _ string, listener syscall.RawConn) error {
	return listener.Control(func(fd uintptr) { // accepted connections inherit the option
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(deadAfter.Milliseconds()))
	})
}
