package slot

import (
	"cmp"
	"errors"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/chans"
)

// settleTick is how often the slot polls the driver's output queue, until all written bytes have been
// sent. The UART chip has its own buffer behind that queue. Bytes that had left the driver one tick ago
// are assumed to have left the chip too. The largest common buffer, the FT232R's 384 bytes, empties in
// 250 ms at 15,360 bit/s.
const settleTick = 250 * time.Millisecond

// Queuer is a Port that knows how many bytes its driver has not sent yet.
type Queuer interface {
	Queued() (int, error)
}

// Slot holds a device's port. While there is no port, writers block. Bytes that the driver has accepted
// are never written again. If the port is lost, they may or may not have reached the device, and Remove
// reports their number.
//
// One writer at a time holds the slot, for a whole write, so that writes do not interleave. The slot
// then goes to the writer that has waited longest, so a busy writer cannot starve the others.
type Slot struct {
	mu        sync.Mutex
	changed   chan struct{} // closed and replaced when port or holder change
	port      Port          // nil while the slot is empty
	onFailure func()        // called when a write to port fails
	holder    *Writer       // the writer that holds the slot, or nil
	waiting   []*Writer     // writers that are waiting for the slot, oldest first
	writing   Port          // the port on which a Write is in progress, or nil
	isPaused  bool          // see SetPaused

	lastProgress     time.Time // when the port last accepted a byte, or when Put was called
	written, settled uint64    // bytes that the port has accepted, and how many of them have certainly been sent
	leftDriver       uint64    // how many of the written bytes had left the driver at the last poll
	response         response  // what the device has sent since the last write
	timer            *time.Timer
	ticking          bool
}

// Writer writes to a slot.
type Writer struct {
	// Slept returns how long the host has been suspended so far, for WriteWithin. It may be nil. Set it before the first write.
	Slept func() time.Duration
	// IsObsolete makes a blocking write fail with ErrStale instead of using the port. It may be nil. Set it before the first write.
	IsObsolete func() bool

	slot   *Slot
	expiry expiry

	// Guarded by Slot.mu.
	stuckTimeout      time.Duration // the timeout from SetStuckTimeout; 0 means no limit
	stuckTimeoutSetAt time.Time
	hasShortDeadline  bool // begin has limited the current write
}

// ErrStuck is returned by a write when the port has accepted no bytes for too long; see SetStuckTimeout.
var ErrStuck = errors.New("the device is not accepting data")

// ErrStale is returned by a write whose bytes have become too old or obsolete while waiting for a lost port.
var ErrStale = errors.New("the bytes are too old")

// NewWriter returns a new writer for the slot. The writer need not be closed.
func (s *Slot) NewWriter() *Writer { return &Writer{slot: s} }

// New returns an empty slot.
func New() *Slot { return &Slot{changed: make(chan struct{})} }

// wakeLocked wakes all blocked writers. mu is held.
func (s *Slot) wakeLocked() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// Put installs port in the slot. lost is called when a write to the port fails, and must not block.
func (s *Slot) Put(port Port, lost func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.port = port
	s.isPaused = false
	s.onFailure = lost
	s.lastProgress = time.Now()
	s.written = 0
	s.settled = 0
	s.leftDriver = 0
	s.response = noResponse
	s.wakeLocked()
}

// SetPaused makes the writers wait as if there were no port, or lets them continue. A write that is in progress is not
// interrupted. SetPaused does nothing unless port is in the slot.
func (s *Slot) SetPaused(port Port, isPaused bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.port != port {
		return
	}

	s.isPaused = isPaused
	s.lastProgress = time.Now() // a pause does not count towards a stuck timeout
	s.wakeLocked()
}

// isWritableLocked reports whether there is a port, and the writers may use it. mu is held.
func (s *Slot) isWritableLocked() bool { return s.port != nil && !s.isPaused }

func (s *Slot) isWritable() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.isWritableLocked()
}

// Remove empties the slot. Call it before closing the port. It returns the number of bytes that the
// driver has accepted but that may not have reached the device.
//
// Remove interrupts a write in progress and waits for it, so that the count is complete.
func (s *Slot) Remove() (uncertain uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.port == nil {
		return 0
	}

	s.settleLocked()
	s.port = nil
	if s.timer != nil {
		s.timer.Stop()
		s.ticking = false
	}
	s.wakeLocked()

	for s.writing != nil {
		_ = s.writing.SetWriteDeadline(time.Now())
		changed := s.changed
		s.mu.Unlock()
		<-changed
		s.mu.Lock()
	}
	return s.written - s.settled
}

// Current returns the port, or nil if there is none.
func (s *Slot) Current() Port {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.port
}

// SinceWrite returns the time since the port last accepted a byte, or since Put if that is later.
func (s *Slot) SinceWrite() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.lastProgress)
}

// IsDead reports whether the slot has a port whose driver no longer responds.
func (s *Slot) IsDead() bool {
	q, ok := s.Current().(Queuer)
	if !ok {
		return false
	}
	_, err := q.Queued()
	return err != nil
}

// Leave releases the slot if w holds it, or removes w from the queue of waiting writers.
func (w *Writer) Leave() {
	s := w.slot
	s.mu.Lock()
	defer s.mu.Unlock()
	at := slices.Index(s.waiting, w)
	if at >= 0 {
		s.waiting = slices.Delete(s.waiting, at, at+1)
	}
	if s.holder == w {
		s.holder = nil
	} else if at < 0 {
		return
	}
	s.wakeLocked()
}

// Yield releases the slot if w holds it and another writer is waiting.
func (w *Writer) Yield() {
	s := w.slot
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.holder == w && len(s.waiting) > 0 {
		s.holder = nil
		s.wakeLocked()
	}
}

// mayWrite reports whether w may write now. mu is held.
func (s *Slot) mayWrite(w *Writer) bool {
	switch {
	case !s.isWritableLocked() || s.writing != nil:
		return false
	case s.holder != nil:
		return s.holder == w
	}
	return len(s.waiting) == 0 || s.waiting[0] == w
}

// TryWrite writes as much as the driver accepts without blocking, and returns the number of bytes. It
// writes nothing if there is no port, or if another writer holds the slot.
func (w *Writer) TryWrite(p []byte) int {
	s := w.slot
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.mayWrite(w) {
		return 0
	}
	n, err := s.port.TryWrite(p)
	s.countLocked(n)
	if n > 0 && n < len(p) {
		s.holder = w
	}
	if err != nil {
		s.onFailure()
	}
	return n
}

// Write writes all of p. It blocks until there is a port, this writer holds the slot, and the driver has
// accepted the bytes. It returns os.ErrDeadlineExceeded when the writer's deadline passes, and ErrStuck
// when the timeout from SetStuckTimeout expires.
func (w *Writer) Write(p []byte) (int, error) { return w.WriteWithin(p, 0) }

// stopwatch returns a function that reports the time elapsed since this call, including time that the
// host was suspended.
func (w *Writer) stopwatch() func() time.Duration {
	began := time.Now()
	if w.Slept == nil {
		return func() time.Duration { return time.Since(began) }
	}
	before := w.Slept()
	return func() time.Duration { return time.Since(began) + w.Slept() - before }
}

// WriteWithin is like Write, but returns ErrStale if the port is missing or was replaced, and the call
// has lasted for limit. A port that is merely slow still gets the bytes. A limit of 0 means no limit.
func (w *Writer) WriteWithin(p []byte, limit time.Duration) (int, error) {
	s, expired := w.slot, w.expiry.passed()
	first, age := s.Current(), w.stopwatch()
	for done := 0; ; {
		port, changed, check := s.begin(w, 0)
		if chans.IsClosed(expired) {
			s.finish(w, port, 0, expired, nil)
			return done, os.ErrDeadlineExceeded
		}
		if s.isStuck(w) {
			s.finish(w, port, 0, expired, nil)
			return done, ErrStuck
		}
		if w.isObsolete() {
			s.finish(w, port, 0, expired, nil)
			return done, ErrStale
		}

		var stale <-chan time.Time
		if now := s.Current(); limit > 0 && (now == nil || now != first) {
			if age() >= limit {
				s.finish(w, port, 0, expired, nil)
				return done, ErrStale
			}
			stale = time.After(limit - age())
		}

		if port == nil {
			select {
			case <-changed:
			case <-expired:
			case <-stale:
			case <-check:
			}
			continue
		}

		n, err := port.Write(p[done:])
		done += n
		s.finish(w, port, n, expired, err)
		if done == len(p) {
			return done, nil
		}
		if err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			continue // the next pass checks the deadline and the stuck timeout
		}

		select { // wait until the failed port is removed
		case <-changed:
		case <-expired:
		}
	}
}

func (w *Writer) isObsolete() bool { return w.IsObsolete != nil && w.IsObsolete() }

// SetStuckTimeout makes the writes of w fail with ErrStuck once the port has accepted no byte from any
// writer for the duration d. The timeout starts no earlier than this call, and restarts when Put
// installs a new port. Later calls have no effect.
func (w *Writer) SetStuckTimeout(d time.Duration) {
	s := w.slot
	s.mu.Lock()
	defer s.mu.Unlock()
	if w.stuckTimeout > 0 {
		return
	}
	w.stuckTimeout = d
	w.stuckTimeoutSetAt = time.Now()
	if s.holder == w && s.writing != nil {
		_ = s.writing.SetWriteDeadline(time.Now()) // interrupt Write, so that it retries with the new timeout
	}
	s.wakeLocked()
}

// isStuck reports whether the stuck timeout of w has expired.
func (s *Slot) isStuck(w *Writer) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return w.stuckTimeout > 0 && s.isWritableLocked() && min(time.Since(s.lastProgress), time.Since(w.stuckTimeoutSetAt)) >= w.stuckTimeout
}

// begin returns the port if w may write now. Otherwise it returns a nil port and queues w, and changed
// is closed when w should try again. w stays queued until it gets the slot or calls Leave.
//
// If w has a stuck timeout, check fires when w must test it. The write to the port then also gets a
// short deadline, because progress is only known once the write returns. So it does if within is not 0.
func (s *Slot) begin(w *Writer, within time.Duration) (port Port, changed <-chan struct{}, check <-chan time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if w.stuckTimeout > 0 {
		interval := w.stuckTimeout / checksPerTimeout
		check = time.After(interval)
		within = min(cmp.Or(within, interval), interval)
	}

	if !s.mayWrite(w) {
		if s.holder != w && !slices.Contains(s.waiting, w) {
			s.waiting = append(s.waiting, w)
		}
		return nil, s.changed, check
	}

	if len(s.waiting) > 0 && s.waiting[0] == w {
		s.waiting = slices.Delete(s.waiting, 0, 1)
	}
	s.holder = w
	s.writing = s.port

	until := w.expiry.deadline()
	soon := time.Now().Add(within)
	w.hasShortDeadline = within > 0
	if w.hasShortDeadline && (until.IsZero() || until.After(soon)) {
		until = soon
	}
	if !until.IsZero() {
		_ = s.port.SetWriteDeadline(until)
	}
	return s.port, s.changed, check
}

// checksPerTimeout is how many times per stuck timeout a writer checks whether the port is accepting
// bytes.
const checksPerTimeout = 4

// finish completes a write that begin allowed. n is the number of bytes that port accepted.
func (s *Slot) finish(w *Writer, port Port, n int, expired <-chan struct{}, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if port == nil {
		return
	}

	s.writing = nil
	if s.holder != w || s.port != port {
		s.wakeLocked() // w has called Leave in the meantime, or Remove is waiting for this write
	}

	late := chans.IsClosed(expired) || errors.Is(err, os.ErrDeadlineExceeded)
	if late || w.hasShortDeadline || w.stuckTimeout > 0 || !w.expiry.deadline().IsZero() {
		_ = port.SetWriteDeadline(time.Time{})
	}

	if s.port != port {
		if n > 0 {
			s.written += uint64(n)
			s.response = noResponse
		}
		return
	}
	s.countLocked(n)
	if err != nil && !late {
		s.onFailure()
	}
}

// SetDeadline sets the deadline for the writes of w, including one that is already blocked. The zero
// time means no deadline.
func (w *Writer) SetDeadline(t time.Time) {
	w.expiry.set(t)
	s := w.slot
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.holder == w && s.writing != nil && s.port != nil { // if the port is being removed, keep the deadline that Remove set
		_ = s.writing.SetWriteDeadline(t)
	}
}

// countLocked records that the driver accepted n bytes. mu is held.
func (s *Slot) countLocked(n int) {
	if n <= 0 {
		return
	}
	s.written += uint64(n)
	s.lastProgress = time.Now()
	s.response = noResponse
	if _, ok := s.port.(Queuer); !ok {
		s.settled = s.written // a PTY or a test's port has no driver that could lose them
		return
	}
	if s.ticking {
		return
	}
	s.ticking = true
	if s.timer == nil {
		s.timer = time.AfterFunc(settleTick, s.tick)
	} else {
		s.timer.Reset(settleTick)
	}
}

// tick polls the driver, and repeats until all written bytes have been sent. It runs on the timer's
// goroutine.
func (s *Slot) tick() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ticking = false
	if s.port == nil || !s.settleLocked() || s.settled == s.written {
		return
	}
	s.ticking = true
	s.timer.Reset(settleTick)
}

// settleLocked reads the length of the driver's output queue and updates settled. It reports whether the
// query succeeded. mu is held.
func (s *Slot) settleLocked() bool {
	q, ok := s.port.(Queuer)
	if !ok {
		return false
	}
	queued, err := q.Queued()
	if err != nil {
		return false
	}
	s.settled = max(s.settled, s.leftDriver)
	if uint64(queued) <= s.written {
		s.leftDriver = max(s.leftDriver, s.written-uint64(queued))
	}
	return true
}
