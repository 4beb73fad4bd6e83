package rawio

import "golang.org/x/sys/unix"

// Read is read(2) on a descriptor with O_NONBLOCK set. It returns EAGAIN if there is
// nothing to read, and never EINTR.
func Read(fd uintptr, b []byte) (int, error) { return call(unix.SYS_READ, fd, b) }

// Write is write(2) on a descriptor with O_NONBLOCK set. It returns EAGAIN if there is
// no room, and never EINTR.
func Write(fd uintptr, b []byte) (int, error) { return call(unix.SYS_WRITE, fd, b) }

func call(trap, fd uintptr, b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	for {
		n, errno := transfer(trap, fd, b)
		switch errno {
		case 0:
			return n, nil
		case unix.EINTR:
		case unix.EAGAIN:
			return 0, unix.EAGAIN // returning the constant avoids an allocation
		default:
			return 0, errno
		}
	}
}
