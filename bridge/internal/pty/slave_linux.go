package pty

import (
	"sync"

	"golang.org/x/sys/unix"
)

// heldSlave is the package's own descriptor of the slave, which order needs in order to detect tcsetattr
// calls. It is safe for concurrent use.
//
// While this descriptor is open, the master cannot report that the last program has closed the terminal.
// Two rules ensure that the last close is still noticed. First, the descriptor is opened only when
// inotify is certain to report another close by a program. Second, it is closed whenever inotify reports
// any close.
//
// heldSlave does not count the descriptors of programs. The kernel still decides which close was the last.
type heldSlave struct {
	mu               sync.Mutex
	fd               int
	isHeld           bool   // fd is open
	lastEventWasOpen bool   // the latest inotify event was an open
	closes           uint64 // the number of closes that inotify has reported
	wasOpenTried     bool   // openIfSafe has tried to open the slave since the last close
}

func (s *heldSlave) noteOpen() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastEventWasOpen = true
}

// release closes the held descriptor, if any, and counts a close. Call it whenever a program may have
// closed the terminal.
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

// with calls f with the slave's descriptor. It does nothing if the slave is not held.
func (s *heldSlave) with(f func(slave int)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isHeld {
		f(s.fd)
	}
}

// state reports whether the slave is held, and how many closes have been counted.
func (s *heldSlave) state() (isHeld bool, closes uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.isHeld, s.closes
}

// openIfSafe calls open to open the slave, if inotify is certain to report another close. It tries at
// most once between two closes, and reports whether this call opened the slave.
//
// Another close is certain if the latest event was an open, or if a program has written since the latest
// close. For the second case, the caller passes closes from an earlier call of state, and sets wrote if
// a program has written since that call.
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
