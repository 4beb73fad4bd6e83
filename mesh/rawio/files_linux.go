package rawio

import (
	"errors"
	"fmt"
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// Duplicate returns a new descriptor for the file or socket behind c. The descriptor stays open when c
// is closed, and the caller must close it.
func Duplicate(c syscall.Conn) (fd int, err error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return -1, err
	}
	closed := raw.Control(func(old uintptr) { fd, err = unix.FcntlInt(old, unix.F_DUPFD_CLOEXEC, 0) })
	return fd, errors.Join(closed, err)
}

// ReceiveFiles reads a packet into text, and returns the descriptors that were sent with it. The caller
// closes them. It fails if the number of descriptors exceeds most, or if text is too small.
func ReceiveFiles(from *net.UnixConn, text []byte, most int) (n int, fds []int, err error) {
	rights := make([]byte, unix.CmsgSpace(4*most))
	n, size, flags, _, err := from.ReadMsgUnix(text, rights)
	if err != nil {
		return 0, nil, err
	}

	messages, err := unix.ParseSocketControlMessage(rights[:size])
	for _, m := range messages {
		more, failed := unix.ParseUnixRights(&m)
		fds = append(fds, more...)
		err = errors.Join(err, failed)
	}
	if err == nil && flags&(unix.MSG_TRUNC|unix.MSG_CTRUNC) != 0 {
		err = fmt.Errorf("a packet of more than %d bytes or %d files", len(text), most)
	}

	if err != nil {
		for _, fd := range fds {
			_ = unix.Close(fd)
		}
		return 0, nil, err
	}
	return n, fds, nil
}
