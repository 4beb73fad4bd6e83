package pty

import (
	"sync"

	"golang.org/x/sys/unix"
)

// heldSlave is the package's own descriptor of the slave, with which it detects tcsetattr calls and reaches unread
// input. It is safe for concurrent use.
//
// While this descriptor is open, the master cannot report that the last program has closed the terminal. So it is open
// only while inotify is certain to report another close by a program. That is the case if the latest event was a
// program's open, or if a program has written since the latest close.
//
// heldSlave does not count the descriptors of programs. The kernel still decides which close was the last.
type heldSlave struct {
	opens *openCount
	open  func(master int) (int, error)

	mu       sync.Mutex
	isWanted bool      // Read has found the terminal open; master and recorder are valid
	master   int       // only settle uses it, which ends before the master is closed
	recorder *recorder // may be nil
	fd       int
	isHeld   bool  // fd is open
	err      error // why the last open has failed

	isCloseCertain bool
	closes         uint64 // the number of closes by programs
	wasOpenTried   bool   // settle has tried to open the slave since the last close
	hasOldInput    bool   // the unread input is that of a program that has closed the terminal

	// hasActed is true from an open or close by settle until its next call, which follows the event of that action.
	hasActed      bool
	hasOpened     bool // that action was an open
	closesAtStart uint64
}

// begin allows settle to open the slave.
func (s *heldSlave) begin(master int, r *recorder) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isWanted = true
	s.master = master
	s.recorder = r
	s.err = nil
	s.wasOpenTried = false
	s.hasOldInput = false
}

// end closes the descriptor until the next begin.
func (s *heldSlave) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isWanted = false
	s.recorder = nil
	if s.isHeld {
		s.closeLocked()
	}
}

// note records what a program has done. settle must follow.
func (s *heldSlave) note(c change) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isCloseCertain = c == changeOpen
	if c != changeOpen {
		s.closes++
		s.wasOpenTried = false
		s.hasOldInput = c == changeLastClose
	}
}

// noteWrite records that a program has written since state returned closes. It reports whether settle can now open the
// slave.
func (s *heldSlave) noteWrite(closes uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.isWanted || s.wasOpenTried || closes != s.closes {
		return false
	}
	s.isCloseCertain = true
	return true
}

// settle opens or closes the descriptor, and discards old input. The watch calls it after it has reported all pending
// events, so an immediate reopen leaves the descriptor open. settle reports whether it has caused an event itself.
func (s *heldSlave) settle() bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.hasActed {
		s.opens.forgetOwn()
	}
	if s.hasOpened && s.closes != s.closesAtStart {
		s.isCloseCertain = false // the open that has followed the close may be the package's
	}

	s.closesAtStart = s.closes
	s.hasOpened = s.isWanted && s.isCloseCertain && !s.isHeld && !s.wasOpenTried
	s.hasActed = s.hasOpened
	if s.hasOpened {
		s.openLocked()
	}

	if s.hasOldInput && s.isHeld {
		discardUnread(s.fd, s.isCloseCertain)
	}
	s.hasOldInput = s.hasOldInput && !s.isHeld && !s.isCloseCertain // later input belongs to the next program

	if s.isHeld && !s.isCloseCertain {
		s.closeLocked()
		s.hasActed = true
	}
	return s.hasActed
}

func (s *heldSlave) openLocked() {
	if pollNow(s.master)&unix.POLLHUP != 0 {
		s.isCloseCertain = false // the event of a close is on its way, or was merged with the package's own
		return
	}

	s.wasOpenTried = true
	s.opens.expectOwn(1, 0)
	s.fd, s.err = s.open(s.master)
	s.isHeld = s.err == nil
	if s.isHeld && s.recorder != nil {
		if s.err = s.recorder.addSlave(s.fd); s.err != nil {
			s.closeLocked()
		}
	}
}

func (s *heldSlave) closeLocked() {
	s.opens.expectOwn(0, 1)
	closeUnrecorded(s.fd, s.recorder)
	s.isHeld = false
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

// openErr returns why the slave could not be opened. A close does not clear it, because inotify may report one late.
func (s *heldSlave) openErr() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}
