//go:build !linux || portable

package listener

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
)

const (
	// maxAhead is how many bytes of a client are read ahead, about as many as a kernel keeps. A close
	// behind more unread bytes is seen only when they are read.
	maxAhead = 128 << 10
	// readSize is the size of one read.
	readSize = 16 << 10
)

// socket is a client's connection. Only Linux says whether a client has closed behind bytes that
// are still unread. So a goroutine reads ahead, and each question first waits until that goroutine
// has all that has arrived. The first read or question starts the goroutine, and Close joins it.
type socket struct {
	streamConn
	start  sync.Once
	reader sync.WaitGroup
	raw    syscall.RawConn

	mu       sync.Mutex
	changed  sync.Cond // of the fields below
	ahead    bytes.Buffer
	received uint64      // how many bytes have gone into ahead
	ended    error       // why no more bytes come; nil: they may
	broken   bool        // a write has failed
	deadline time.Time   // of reads
	timer    *time.Timer // wakes a reader at the deadline
}

// lock starts the goroutine if it does not run yet, and locks mu.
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
		err := s.raw.Read(canRead)
		// The read does not block. It holds mu, so that a question finds each byte here or in the system.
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

// check returns the result of condition, after the goroutine has read all that has arrived.
func (s *socket) check(condition func() bool) bool {
	s.lock()
	defer s.mu.Unlock()
	// The bound is for a client that sends all the time, while Read makes room.
	for until := s.received + maxAhead; s.received < until && s.isBehind(); {
		s.changed.Wait()
	}
	return condition()
}

// isBehind reports whether the goroutine has something to do. mu is held.
func (s *socket) isBehind() bool {
	if s.ended != nil || s.ahead.Len() >= maxAhead {
		return false
	}
	hasArrived := false
	closed := s.raw.Control(func(fd uintptr) { hasArrived = canRead(fd) })
	return hasArrived || closed != nil
}

func (s *socket) hasUnread() bool { return s.check(func() bool { return s.ahead.Len() > 0 }) }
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

// isLost returns false. Keepalives end an idle connection, and the system's limit of
// retransmissions ends a busy one.
func (s *socket) isLost() bool { return false }

// awaitReadable waits until a Read would not block, and reports whether it would return bytes.
func (s *socket) awaitReadable() (hasBytes bool, err error) {
	s.lock()
	defer s.mu.Unlock()
	err = s.awaitLocked()
	return err == nil && s.ahead.Len() > 0, err
}

// awaitLocked waits for bytes or for their end. It fails at the deadline. mu is held.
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
