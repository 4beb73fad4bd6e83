package age

import "time"

const (
	// promptReturn is the time within which a reader counts as never having left its buffer. It saves a system
	// call for each read, and understates an age by at most this much.
	promptReturn = time.Millisecond
	// settleTime is how long a read must continue after another goroutine has found the buffer empty. The
	// buffer is also empty just before a read returns its last bytes.
	settleTime = 50 * time.Millisecond
)

// Source stamps the bytes of one buffer. Its reader calls BeginRead before each blocking read, and EndRead
// after it.
type Source struct {
	clock   *Clock
	isEmpty func() bool

	// Clock.mu guards these fields.
	unread    Stamp       // the stamp of the bytes in the buffer, unless isCurrent
	isCurrent bool        // the reader waits at an empty buffer, so it sees new bytes immediately
	timer     *time.Timer // the pending check of a read that is not current, or nil
	checks    uint64      // counts the cancelled checks, so that one that is already running has no effect
}

// NewSource returns a Source whose buffer may already hold bytes with the stamp unread, which must not be zero.
// isEmpty reports whether a read would return no bytes. It must not block, and is called on any goroutine.
func NewSource(unread Stamp, isEmpty func() bool) *Source {
	return &Source{clock: unread.clock, isEmpty: isEmpty, unread: unread}
}

// BeginRead records that the reader is about to read, or to wait for bytes.
func (s *Source) BeginRead() {
	before := s.Unread()
	isPrompt := before.inherited == 0 && before.readAt.Sub(before.earliest) < promptReturn
	isEmpty := isPrompt || s.isEmpty()

	c := s.clock
	c.mu.Lock()
	defer c.mu.Unlock()

	c.reading[s] = struct{}{}
	if !isEmpty {
		s.scheduleCheckLocked(settleTime, false)
		return
	}
	s.noteEmptyLocked(before.readAt)
	if c.lastPause.Ended.After(before.readAt) {
		s.notePauseLocked(c.lastPause.Began)
	}
}

// EndRead returns the stamp of the bytes that the reader has just read.
func (s *Source) EndRead() Stamp {
	c := s.clock
	c.mu.Lock()
	defer c.mu.Unlock()

	s.unread = s.stampLocked()
	s.isCurrent = false
	s.cancelCheckLocked()
	delete(c.reading, s)
	return s.unread
}

// Unread returns the stamp of the bytes that are in the buffer now. Any goroutine may call it.
func (s *Source) Unread() Stamp {
	s.clock.mu.Lock()
	defer s.clock.mu.Unlock()
	return s.stampLocked()
}

func (s *Source) stampLocked() Stamp {
	now := s.clock.advanceLocked()
	stamp := s.unread
	stamp.readAt = now
	if s.isCurrent {
		stamp.earliest = now
	}
	return stamp
}

// noteEmptyLocked records that the buffer was empty at the time t, and that the reader has been waiting since.
func (s *Source) noteEmptyLocked(t time.Time) {
	s.unread = Stamp{clock: s.clock, earliest: t}
	s.isCurrent = true
}

// notePauseLocked records that the process did not run from began until now. The program may have kept writing.
func (s *Source) notePauseLocked(began time.Time) {
	if s.isCurrent {
		s.unread.earliest = later(s.unread.earliest, began)
		s.isCurrent = false
	}
	s.scheduleCheckLocked(0, false)
}

// scheduleCheckLocked checks the buffer after a delay, on behalf of a reader that may be waiting at an empty
// buffer without knowing it. Otherwise the next bytes would count as old, however late they were written. wasEmpty
// is the result of the previous check.
func (s *Source) scheduleCheckLocked(delay time.Duration, wasEmpty bool) {
	s.cancelCheckLocked()
	checks := s.checks

	s.timer = time.AfterFunc(delay, func() {
		isEmpty := s.isEmpty()

		s.clock.mu.Lock()
		defer s.clock.mu.Unlock()
		now := s.clock.advanceLocked()
		switch {
		case s.checks != checks:
		case wasEmpty:
			s.noteEmptyLocked(now)
		default:
			s.scheduleCheckLocked(settleTime, isEmpty)
		}
	})
}

func (s *Source) cancelCheckLocked() {
	s.checks++
	if s.timer != nil {
		s.timer.Stop()
		s.timer = nil
	}
}
