package rawio

import (
	"io"
	"net"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Conn converts a UNIX stream socket to a connection that is based on a File, and closes c. This avoids
// needless wake-ups: the reader of a net.UnixConn is also woken whenever its peer reads. Conn returns c
// unchanged if it is a different kind of connection, or if no file descriptors are available.
func Conn(c net.Conn) net.Conn {
	socket, ok := c.(*net.UnixConn)
	if !ok {
		return c
	}
	fd, err := Duplicate(socket)
	if err != nil {
		return c
	}
	file, err := NewFile(fd, "socket")
	if err != nil {
		return c
	}
	defer c.Close()
	n := &conn{file: file, local: c.LocalAddr(), remote: c.RemoteAddr()}
	n.in.try, n.out.try = n.in.attempt(Read), n.out.attempt(Write)
	return n
}

// conn implements net.Conn on top of a File.
type conn struct {
	file          *File
	local, remote net.Addr
	in, out       direction
}

// direction holds the arguments and results for reads or for writes. The try function is created only
// once, and uses these fields, so that a call does not allocate.
type direction struct {
	mu    sync.Mutex
	try   func(fd uintptr) bool
	bytes []byte
	n     int
	err   error
}

func (d *direction) attempt(call func(uintptr, []byte) (int, error)) func(uintptr) bool {
	return func(fd uintptr) bool {
		d.n, d.err = call(fd, d.bytes)
		return d.err != unix.EAGAIN
	}
}

// transfer makes one successful read or write of b. wait is File.Read or File.Write, and blocks until
// the descriptor is ready. The caller holds mu.
func (d *direction) transfer(name string, wait func(func(uintptr) bool) error, b []byte) (int, error) {
	d.bytes = b
	err := wait(d.try)
	d.bytes = nil
	if err != nil {
		return 0, err
	}
	return d.n, os.NewSyscallError(name, d.err)
}

// Read implements net.Conn.
func (c *conn) Read(b []byte) (int, error) {
	c.in.mu.Lock()
	defer c.in.mu.Unlock()
	n, err := c.in.transfer("read", c.file.Read, b)
	if n == 0 && err == nil && len(b) > 0 {
		err = io.EOF
	}
	return n, err
}

// Write implements net.Conn.
func (c *conn) Write(b []byte) (done int, err error) {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	c.file.mu.Lock()
	due := c.file.writeDeadline // File.Write checks the deadline only when it has to wait
	c.file.mu.Unlock()
	if !due.IsZero() && time.Until(due) <= 0 {
		return 0, os.ErrDeadlineExceeded
	}
	for n := 0; done < len(b) && err == nil; done += n {
		n, err = c.out.transfer("write", c.file.Write, b[done:])
	}
	return done, err
}

// Close implements net.Conn.
func (c *conn) Close() error { return c.file.Close() }

// LocalAddr implements net.Conn.
func (c *conn) LocalAddr() net.Addr { return c.local }

// RemoteAddr implements net.Conn.
func (c *conn) RemoteAddr() net.Addr { return c.remote }

// SetReadDeadline implements net.Conn.
func (c *conn) SetReadDeadline(t time.Time) error { return c.file.SetReadDeadline(t) }

// SetWriteDeadline implements net.Conn.
func (c *conn) SetWriteDeadline(t time.Time) error { return c.file.SetWriteDeadline(t) }

// SetDeadline implements net.Conn.
func (c *conn) SetDeadline(t time.Time) error {
	if err := c.SetReadDeadline(t); err != nil {
		return err
	}
	return c.SetWriteDeadline(t)
}
