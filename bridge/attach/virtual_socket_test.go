package attach_test

import (
	"cmp"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// virtualListener is a fake TCP listener for synctest. Virtual time does not advance while a goroutine waits in
// Go's network poller, but attachments need real file descriptors to query the kernel about their clients. Each
// connection is therefore a non-blocking socket pair that waits on a condition variable.
type virtualListener struct {
	clients chan net.Conn
	closed  chan struct{}
	closing sync.Once

	mu      sync.Mutex // guards all sockets
	changed *sync.Cond // signalled when a blocked socket operation should retry
}

func newVirtualListener() *virtualListener {
	l := &virtualListener{clients: make(chan net.Conn, 128), closed: make(chan struct{})}
	l.changed = sync.NewCond(&l.mu)
	return l
}

// dial returns the client's end of a new connection. The file descriptors stay open until the test ends.
func (l *virtualListener) dial(t testing.TB) (net.Conn, error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { _, _ = unix.Close(pair[0]), unix.Close(pair[1]) })
	l.clients <- &virtualSocket{listener: l, fd: pair[0]}
	return &virtualSocket{listener: l, fd: pair[1]}, nil
}

func (l *virtualListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.clients:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *virtualListener) Close() error {
	l.closing.Do(func() { close(l.closed) })
	return nil
}

func (*virtualListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 2000} }

// virtualSocket is one end of a connection to a virtualListener.
type virtualSocket struct {
	listener              *virtualListener
	fd                    int
	isClosed              bool
	readUntil, writeUntil time.Time // zero means no deadline
}

// try calls f until it returns true, the deadline passes or the socket is closed.
func (s *virtualSocket) try(deadline *time.Time, f func(fd uintptr) bool) error {
	l := s.listener
	l.mu.Lock()
	defer l.mu.Unlock()
	for ; !s.isClosed; l.changed.Wait() {
		if !deadline.IsZero() && !time.Now().Before(*deadline) {
			return os.ErrDeadlineExceeded
		}
		if f(uintptr(s.fd)) {
			l.changed.Broadcast()
			return nil
		}
	}
	return net.ErrClosed
}

func (s *virtualSocket) control(f func(fd uintptr)) error {
	return s.try(new(time.Time), func(fd uintptr) bool { f(fd); return true })
}

func (s *virtualSocket) Read(p []byte) (n int, err error) {
	var failed error
	err = s.try(&s.readUntil, func(uintptr) bool {
		n, failed = unix.Read(s.fd, p)
		return failed != unix.EAGAIN
	})
	if n <= 0 {
		return 0, cmp.Or(err, failed, io.EOF)
	}
	return n, nil
}

func (s *virtualSocket) Write(p []byte) (done int, err error) {
	for done < len(p) && err == nil {
		var failed error
		err = s.try(&s.writeUntil, func(uintptr) bool {
			var n int
			n, failed = unix.Write(s.fd, p[done:])
			done += max(n, 0)
			return failed != unix.EAGAIN
		})
		err = cmp.Or(err, failed)
	}
	return done, err
}

// Close shuts down only the sending side, which is how a TCP close looks to the peer.
func (s *virtualSocket) Close() error {
	return s.control(func(uintptr) {
		s.isClosed = true
		_ = unix.Shutdown(s.fd, unix.SHUT_WR) // never fails for a socket pair
	})
}

// CloseWrite is like that of a TCP connection.
func (s *virtualSocket) CloseWrite() error {
	return s.control(func(uintptr) { _ = unix.Shutdown(s.fd, unix.SHUT_WR) })
}

func (s *virtualSocket) setDeadline(deadline *time.Time, t time.Time) error {
	if d := time.Until(t); d > 0 {
		time.AfterFunc(d, func() { _ = s.control(func(uintptr) {}) })
	}
	return s.control(func(uintptr) { *deadline = t })
}

func (s *virtualSocket) SetDeadline(t time.Time) error {
	return errors.Join(s.SetReadDeadline(t), s.SetWriteDeadline(t))
}

func (s *virtualSocket) SetReadDeadline(t time.Time) error     { return s.setDeadline(&s.readUntil, t) }
func (s *virtualSocket) SetWriteDeadline(t time.Time) error    { return s.setDeadline(&s.writeUntil, t) }
func (s *virtualSocket) LocalAddr() net.Addr                   { return s.listener.Addr() }
func (s *virtualSocket) RemoteAddr() net.Addr                  { return s.listener.Addr() }
func (s *virtualSocket) SyscallConn() (syscall.RawConn, error) { return rawSocket{s}, nil }

// rawSocket is the syscall.RawConn of a virtualSocket.
type rawSocket struct{ s *virtualSocket }

func (r rawSocket) Control(f func(fd uintptr)) error    { return r.s.control(f) }
func (r rawSocket) Read(f func(fd uintptr) bool) error  { return r.s.try(&r.s.readUntil, f) }
func (r rawSocket) Write(f func(fd uintptr) bool) error { return r.s.try(&r.s.writeUntil, f) }
