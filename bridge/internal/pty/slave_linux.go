package pty

import (
	"sync"

	"golang.org/x/sys/unix"
)

// heldSlave is the package's own descriptor of the slave, for order. While it is open, the master can't
// report the last close. So it is open only while an app has a descriptor whose close inotify has not
// reported yet, and each reported close ends it. No descriptor is counted: the kernel still decides
// which close was the last. It is safe for concurrent use.
type heldSlave struct {
	mu               sync.Mutex
	fd               int
	isHeld           bool
	lastEventWasOpen bool   // the latest event of inotify is an open
	closes           uint64 // how many closes inotify has reported
	wasOpenTried     bool   // an open of the slave was tried since the last close
}

func (s *heldSlave) noteOpen() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastEventWasOpen = true
}

// release closes the slave, because an app may have closed the terminal.
func (s *heldSlave) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isHeld {
		_ = unix.Close(s.fd)
	}
	s.isHeld = false
	s.lastEventWasOpen = false
	s.wasOpenTried = false
	s.closes++
}

// with calls f with the slave, if it is open.
func (s *heldSlave) with(f func(slave int)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isHeld {
		f(s.fd)
	}
}

// state returns whether the slave is open, and the number of closes.
func (s *heldSlave) state() (isHeld bool, closes uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.isHeld, s.closes
}

// openIfSafe calls open if the slave is not open and a further close is sure to come, and reports whether it
// has opened it. Such a close follows an open, and also a write: wrote says that an app has written
// after state returned closes.
func (s *heldSlave) openIfSafe(wrote bool, closes uint64, open func() (int, error)) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	wroteSinceLastClose := wrote && closes == s.closes
	isCloseCertain := s.lastEventWasOpen || wroteSinceLastClose
	if s.wasOpenTried || !isCloseCertain {
		return false
	}
	fd, err := open()
	s.fd = fd
	s.isHeld = err == nil
	s.wasOpenTried = true
	return s.isHeld
}
