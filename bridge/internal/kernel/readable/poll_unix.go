//go:build unix

package readable

import "golang.org/x/sys/unix"

// Descriptor reports whether a read of the socket would not block.
func Descriptor(fd uintptr) bool {
	for {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
		if err != unix.EINTR {
			return n > 0
		}
	}
}
