//go:build unix

package console

import (
	"io"
	"syscall"

	"golang.org/x/sys/unix"
)

// hasUnread reports whether r is a file that can certainly be read without waiting.
func hasUnread(r io.Reader) (has bool) {
	file, ok := r.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := file.SyscallConn()
	if err != nil {
		return false
	}

	_ = raw.Control(func(fd uintptr) { // if the file is closed, the read fails too
		fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
		_, err := unix.Poll(fds, 0)
		has = err == nil && fds[0].Revents&unix.POLLIN != 0
	})
	return has
}
