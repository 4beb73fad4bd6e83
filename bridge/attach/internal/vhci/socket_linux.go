package vhci

import (
	"io"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/mesh/rawio"
)

// Socket is the stick's end of the socket pair. One goroutine at a time may read, and one may write.
type Socket struct{ file *rawio.File }

// NewSocket wraps a descriptor in a Socket, and takes ownership of the descriptor.
func NewSocket(fd int) (*Socket, error) {
	file, err := rawio.NewFile(fd, "USB socket")
	if err != nil {
		return nil, err
	}
	return &Socket{file}, nil
}

// IsSocket reports whether f, a file handed over by an earlier process, is a socket.
func IsSocket(f *os.File) bool {
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeSocket != 0
}

// Read returns io.EOF when the kernel has unplugged the stick.
func (s *Socket) Read(p []byte) (n int, err error) {
	if closed := s.file.Read(func(fd uintptr) bool {
		n, err = rawio.Read(fd, p)
		return err != unix.EAGAIN
	}); closed != nil {
		return 0, closed
	}
	if err == nil && n == 0 {
		err = io.EOF
	}
	return max(n, 0), err
}

// Write writes all of p. In practice it does not block, because the kernel reads immediately, and p
// holds only replies to the few requests that the kernel has pending.
func (s *Socket) Write(p []byte) (done int, err error) {
	if closed := s.file.Write(func(fd uintptr) bool {
		for err = nil; done < len(p) && err == nil; {
			var n int
			n, err = rawio.Write(fd, p[done:])
			done += max(n, 0)
		}
		return err != unix.EAGAIN
	}); closed != nil {
		return done, closed
	}
	return done, err
}

// SetReadDeadline makes Read fail once the time t is reached.
func (s *Socket) SetReadDeadline(t time.Time) error { return s.file.SetReadDeadline(t) }

// SyscallConn implements syscall.Conn.
func (s *Socket) SyscallConn() (syscall.RawConn, error) { return s.file, nil }

// Close closes this process's descriptor.
func (s *Socket) Close() error { return s.file.Close() }

// shutDown ends the connection for every process that has the socket open.
func (s *Socket) shutDown() {
	_ = s.file.Control(func(fd uintptr) { _ = unix.Shutdown(int(fd), unix.SHUT_RDWR) }) // fails if the connection has already ended
}
