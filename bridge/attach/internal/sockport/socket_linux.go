//go:build !portable

package sockport

import (
	"errors"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/kernel/readable"
)

// socket is a client's connection. On Linux, its methods get the connection's state directly from the kernel.
type socket struct{ streamConn }

// awaitReadable waits until a Read would not block, and reports whether it would return bytes.
func (s *socket) awaitReadable() (hasBytes bool, err error) {
	raw, err := s.SyscallConn()
	if err != nil {
		return false, err
	}
	err = raw.Read(func(fd uintptr) bool {
		n, _, err := unix.Recvfrom(int(fd), make([]byte, 1), unix.MSG_PEEK)
		hasBytes = n > 0
		return err != unix.EAGAIN
	})
	return hasBytes, err
}

// awaitInput waits until a Read would not block. Unlike awaitReadable, it leaves the error of a reset for Read.
func (s *socket) awaitInput() error {
	raw, err := s.SyscallConn()
	if err != nil {
		return err
	}
	return raw.Read(readable.Descriptor)
}

// unread returns the number of bytes that have arrived and were not read yet.
func (s *socket) unread() int {
	var unread int
	_ = s.control(func(fd int) (err error) {
		unread, err = unix.IoctlGetInt(fd, unix.SIOCINQ)
		return err
	})
	return unread
}

func (s *socket) isReadable() bool { return s.polls(unix.POLLIN) }
func (s *socket) hasClosed() bool  { return s.polls(unix.POLLRDHUP) }
func (s *socket) isGone() bool     { return s.polls(0) }

// setResetAtClose sets or clears SO_LINGER with a time of zero. A UNIX socket only stores the option.
func (s *socket) setResetAtClose(on bool) {
	var linger unix.Linger
	if on {
		linger.Onoff = 1
	}
	_ = s.control(func(fd int) error { return unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &linger) }) // fails after Close
}

// polls reports whether the connection has one of these events, a hang-up or an error.
func (s *socket) polls(events int16) bool {
	var n int
	err := s.control(func(fd int) (err error) {
		asked := []unix.PollFd{{Fd: int32(fd), Events: events}}
		for n, err = unix.Poll(asked, 0); err == unix.EINTR; {
			n, err = unix.Poll(asked, 0)
		}
		return err
	})
	return n > 0 || err != nil
}

// control calls f with the descriptor of the connection. It fails if the connection is closed.
func (s *socket) control(f func(fd int) error) error {
	raw, err := s.SyscallConn()
	if err != nil {
		return err
	}
	var callErr error
	err = raw.Control(func(fd uintptr) { callErr = f(int(fd)) })
	return errors.Join(err, callErr)
}
