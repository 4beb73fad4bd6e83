//go:build !linux || portable

package sockport

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/kernel/readable"
)

const (
	// maxAhead is the maximum number of bytes that are read ahead from a client. It is about the size of
	// a kernel's receive buffer. If a client sends more than that and then closes, the close is noticed
	// only after Read has made room.
	maxAhead = 128 << 10
	// readSize is the size of one read.
	readSize = 16 << 10
)

// socket is a client's connection. Only Linux can report that a client has closed while some of its
// bytes are still unread. So on other systems a goroutine reads ahead, and each query of the
// connection's state first waits until that goroutine has read everything that has arrived. The first
// read or query starts the goroutine, and Close waits for it to end.
type socket struct {
	streamConn
	start  sync.Once
	reader sync.WaitGroup
	raw    syscall.RawConn

	mu       sync.Mutex
	changed  sync.Cond // signals changes of the fields below
	ahead    bytes.Buffer
	received uint64      // the total number of bytes written to ahead
	ended    error       // the error that ended reading; nil while more bytes may arrive
	broken   bool        // a write has failed
	deadline time.Time   // the read deadline
	timer    *time.Timer // wakes a reader at the deadline
}

// lock starts the read-ahead goroutine if it has not been started yet, and locks mu.
func (s *socket) lock() {
	s.start.Do(func() {
		s.changed.L = &s.mu
		s.raw, s.ended = s.SyscallConn()
		if s.ended == nil {
			s.reader.Go(s.readAhead)
		}
	})
	s.mu.Lock()
}

func (s *socket) readAhead() {
	buf := make([]byte, readSize)
	for isOpen := true; isOpen; {
		err := s.raw.Read(readable.Descriptor)

		// This read does not block. mu is held during it, so that check finds each byte either in ahead
		// or still in the kernel.
		s.mu.Lock()
		if err == nil {
			var n int
			n, err = s.streamConn.Read(buf)
			s.ahead.Write(buf[:n])
			s.received += uint64(n)
		}
		s.ended = cmp.Or(s.ended, err)
		s.changed.Broadcast()

		for s.ended == nil && s.ahead.Len() >= maxAhead {
			s.changed.Wait()
		}
		isOpen = s.ended == nil
		s.mu.Unlock()
	}
}

// check waits until the read-ahead goroutine has read everything that has arrived, and then returns the
// result of condition.
func (s *socket) check(condition func() bool) bool {
	s.lock()
	defer s.mu.Unlock()
	// Wait for at most maxAhead more bytes. Otherwise the loop would never end if the client keeps
	// sending while Read keeps making room.
	for until := s.received + maxAhead; s.received < until && s.isBehind(); {
		s.changed.Wait()
	}
	return condition()
}

// isBehind reports whether the read-ahead goroutine still has input or a close to process. The caller
// holds mu.
func (s *socket) isBehind() bool {
	if s.ended != nil || s.ahead.Len() >= maxAhead {
		return false
	}
	hasArrived := false
	closed := s.raw.Control(func(fd uintptr) { hasArrived = readable.Descriptor(fd) })
	return hasArrived || closed != nil
}

// unread returns the number of bytes that have arrived and were not read yet.
func (s *socket) unread() (n int) {
	s.check(func() bool {
		n = s.ahead.Len()
		return true
	})
	return n
}

func (s *socket) hasClosed() bool { return s.check(func() bool { return s.ended != nil }) }

func (s *socket) isReadable() bool {
	return s.check(func() bool { return s.ahead.Len() > 0 || s.ended != nil })
}

func (s *socket) isGone() bool {
	return s.check(func() bool {
		hasReadFailed := s.ended != nil && s.ended != io.EOF
		return s.broken || hasReadFailed
	})
}

// setResetAtClose sets or clears SO_LINGER with a time of zero.
func (s *socket) setResetAtClose(on bool) {
	seconds := -1
	if on {
		seconds = 0
	}
	if tcp, ok := s.streamConn.(*net.TCPConn); ok {
		_ = tcp.SetLinger(seconds) // fails after Close
	}
}

// awaitReadable waits until a Read would not block, and reports whether it would return bytes.
func (s *socket) awaitReadable() (hasBytes bool, err error) {
	s.lock()
	defer s.mu.Unlock()
	err = s.awaitLocked()
	return err == nil && s.ahead.Len() > 0, err
}

// awaitInput waits until a Read would not block.
func (s *socket) awaitInput() error {
	_, err := s.awaitReadable()
	return err
}

// awaitLocked waits until bytes are available or the stream has ended. It fails at the read deadline.
// The caller holds mu.
func (s *socket) awaitLocked() error {
	for {
		switch {
		case !s.deadline.IsZero() && time.Until(s.deadline) <= 0:
			return os.ErrDeadlineExceeded
		case s.ahead.Len() > 0 || s.ended != nil:
			return nil
		}
		s.changed.Wait()
	}
}

// Read implements net.Conn.
func (s *socket) Read(p []byte) (int, error) {
	s.lock()
	defer s.mu.Unlock()
	if err := s.awaitLocked(); err != nil {
		return 0, err
	}
	if s.ahead.Len() == 0 {
		return 0, s.ended
	}
	s.changed.Broadcast()
	return s.ahead.Read(p)
}

// Write implements net.Conn.
func (s *socket) Write(p []byte) (int, error) {
	n, err := s.streamConn.Write(p)
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		s.lock()
		defer s.mu.Unlock()
		s.broken = true
	}
	return n, err
}

// SetReadDeadline implements net.Conn.
func (s *socket) SetReadDeadline(t time.Time) error {
	s.lock()
	defer s.mu.Unlock()
	if s.timer != nil {
		s.timer.Stop()
	}
	s.deadline = t
	if !t.IsZero() {
		s.timer = time.AfterFunc(time.Until(t), func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.changed.Broadcast()
		})
	}
	return nil
}

// SetDeadline implements net.Conn.
func (s *socket) SetDeadline(t time.Time) error {
	return errors.Join(s.SetReadDeadline(t), s.SetWriteDeadline(t))
}

// Close implements net.Conn. It drops the bytes that were read ahead.
func (s *socket) Close() error {
	err := s.streamConn.Close()
	s.lock()
	s.ended = net.ErrClosed
	s.ahead.Reset()
	s.changed.Broadcast()
	s.mu.Unlock()
	s.reader.Wait()
	return err
}
