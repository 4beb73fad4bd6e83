package age

import (
	"io"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/kernel/readable"
)

const (
	// promptReturn is the time within which a reader counts as never having left its buffer. It saves a system
	// call for each read, and understates an age by at most this much.
	promptReturn = time.Millisecond
	// checkInterval is how often a buffer is checked while its reader has not returned with the bytes in it.
	checkInterval = 20 * time.Millisecond
)

// These capacities are above what Linux buffers by default. That of a socket includes the sender's buffer.
const (
	PTYCapacity    = 256 << 10
	SocketCapacity = 48 << 20
)

// Source stamps the bytes of one buffer. Its reader calls BeginRead before each blocking read, and EndRead
// after it.
type Source struct {
	clock    *Clock
	capacity int
	isEmpty  func() bool

	// Clock.mu guards these fields.
	unread    Stamp // the stamp of the bytes in the buffer, unless isCurrent
	isCurrent bool  // the reader waits at an empty buffer, so it sees new bytes immediately
	// mayContinue means that the last bytes had waited, and no pause after them has been verified yet. The next bytes
	// may belong to the same command, even if a busy process reads them much later.
	mayContinue  bool
	hasRead      bool       // bytes were taken since the last BeginRead
	checks       checkTimer // checks the buffer during a read that is not current
	countedSince time.Time  // when counted was last 0
	counted      int        // the number of bytes that were read since
}

// NewSource returns a Source whose buffer may already hold bytes with the stamp unread, which must not be zero.
// capacity is the most bytes that the buffer can hold.
//
// isEmpty reports whether the buffer has no bytes. It must not block, and is also called by a timer during a read.
// Bytes that the reader has taken must count as being in the buffer until it has called EndRead. The simplest way
// to ensure that is to wait for bytes, call EndRead, and only then take them.
func NewSource(unread Stamp, capacity int, isEmpty func() bool) *Source {
	return &Source{clock: unread.clock, capacity: capacity, isEmpty: isEmpty, unread: unread}
}

// NewSocketSource returns a Source for ReadSocket.
func NewSocketSource(unread Stamp, socket io.Reader) *Source {
	return NewSource(unread, SocketCapacity, func() bool { return !readable.Now(socket) })
}

// ReadSocket reads once from the Source's socket, and returns the stamp of the bytes.
func (s *Source) ReadSocket(socket io.Reader, p []byte) (n int, written Stamp, err error) {
	s.BeginRead()
	if readable.Await(socket) {
		written = s.EndRead()
		n, err = socket.Read(p)
	} else {
		n, err = socket.Read(p)
		written = s.EndRead()
	}

	s.Count(n)
	return n, written, err
}

// Count records that the reader has taken n bytes, after their EndRead. A program that writes without a pause may
// never let its buffer become empty. Its bytes must still become fresh again once the old ones are certainly gone.
func (s *Source) Count(n int) {
	s.clock.mu.Lock()
	defer s.clock.mu.Unlock()

	s.hasRead = n > 0
	if s.counted == 0 {
		s.countedSince = s.clock.advanceLocked()
	}
	s.counted += n
	if s.counted < s.capacity {
		return
	}

	s.counted = 0
	if s.countedSince.After(s.unread.date) {
		s.unread = s.clock.stampAt(s.countedSince)
	}
}

// BeginRead records that the reader is about to read, or to wait for bytes.
func (s *Source) BeginRead() {
	before := s.Unread()
	isPrompt := before.priorOutageAge == 0 && before.readAt.Sub(before.earliest) < promptReturn && before.readAt.Sub(before.date) < promptReturn
	isEmpty := isPrompt || s.isEmpty()

	c := s.clock
	c.mu.Lock()
	defer c.mu.Unlock()

	mayContinue := s.hasRead && (s.mayContinue || !isPrompt)
	s.hasRead = false
	c.reading[s] = struct{}{}
	if !isEmpty {
		s.scheduleCheckLocked(checkInterval)
		return
	}

	s.noteEmptyLocked(before.readAt)
	if mayContinue {
		s.mayContinue = true
		s.scheduleCheckLocked(checkInterval)
	}
	if c.lastDelay.Ended.After(before.readAt) {
		s.notePauseLocked()
	}
}

// EndRead returns the stamp of the bytes that the reader has just read.
func (s *Source) EndRead() Stamp {
	c := s.clock
	c.mu.Lock()
	defer c.mu.Unlock()

	s.unread = s.stampLocked()
	s.isCurrent = false
	s.checks.cancel()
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
	if s.isCurrent && !s.mayContinue {
		stamp.date = now
	}
	return stamp
}

// noteEmptyLocked records that the buffer was empty at the time t, and that the reader has been waiting since.
func (s *Source) noteEmptyLocked(t time.Time) {
	s.unread = s.clock.stampAt(t)
	s.isCurrent = true
	s.mayContinue = false
}

// notePauseLocked records that the process has not run during Clock.lastDelay. The program may have kept writing.
func (s *Source) notePauseLocked() {
	if s.isCurrent {
		delay, pause := s.clock.lastDelay, s.clock.lastPause
		earliest := delay.Ended // the outage age ignores a short pause
		if pause.Ended.After(delay.Began) {
			earliest = pause.Began
		}

		if !s.mayContinue {
			s.unread.date = later(s.unread.date, delay.Began)
		}
		s.unread.earliest = later(s.unread.earliest, earliest)
		s.isCurrent = false
	}
	s.scheduleCheckLocked(0)
}

// scheduleCheckLocked checks the buffer after a delay, on behalf of a reader that may be waiting at an empty
// buffer without knowing it. Otherwise the next bytes would count as old, however late they were written.
func (s *Source) scheduleCheckLocked(delay time.Duration) { s.checks.schedule(delay, s.check) }

// check runs on the goroutine of the timer.
func (s *Source) check() {
	isEmpty := s.isEmpty()

	s.clock.mu.Lock()
	defer s.clock.mu.Unlock()
	now := s.clock.advanceLocked()
	switch isValid := s.checks.finish(s.check); {
	case !isValid:
	case isEmpty:
		s.noteEmptyLocked(now)
	default:
		s.scheduleCheckLocked(checkInterval)
	}
}
