package slot

import (
	"errors"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/chans"
)

// settleTick is how often the driver is asked how many bytes it still has, until it has
// none. Behind the driver the chip has a buffer too. Bytes that had left the driver one
// tick ago are taken to have left the chip as well: the largest common buffer, the 384
// bytes of the FT232R, takes 250 ms at 15,360 bit/s.
const settleTick = 250 * time.Millisecond

// Queuer is a Port that knows how many bytes its driver has not sent yet.
type Queuer interface {
	Queued() (int, error)
}

// Slot holds a device's port. While there is none, writers wait. Bytes that the driver
// has taken are not written again: if the port is then lost, they may or may not have
// reached the device, and the slot counts them.
//
// Several writers take turns. A turn lasts until a whole write is done, so that no write
// is cut by another's. Then the writer that has waited longest has its turn. So a writer
// that always has more to write can't keep the others out.
type Slot struct {
	mu        sync.Mutex
	changed   chan struct{} // closed and replaced when port or turn change
	port      Port          // nil: there is none
	onFailure func()        // called when a write to port fails
	turn      *Writer       // the writer whose turn it is; nil: nobody is writing
	waiting   []*Writer     // writers that wait for their turn, longest first
	writing   Port          // the port, while turn blocks in its Write

	lastProgress     time.Time // when port last took a byte, or when it was put in
	written, settled uint64    // bytes that port has taken; how many of them have surely left it
	leftDriver       uint64    // how many of written had left the driver at the last tick
	timer            *time.Timer
	ticking          bool
}

// Writer writes to a slot.
type Writer struct {
	// Slept returns how long the host has been suspended so far, for WriteWithin. It may be nil. Set it before the first write.
	Slept func() time.Duration

	slot   *Slot
	expiry expiry

	// Guarded by Slot.mu.
	stuckTimeout      time.Duration // see SetPatience; 0: no limit
	stuckTimeoutSetAt time.Time     // when it was set
}

// ErrStuck ends a write when the port takes no bytes for too long; see SetPatience.
var ErrStuck = errors.New("the device is not accepting data")

// ErrStale ends a write whose bytes have become too old without a port; see WriteWithin.
var ErrStale = errors.New("the bytes are too old")

// NewWriter returns another writer. It need not be closed.
func (s *Slot) NewWriter() *Writer { return &Writer{slot: s} }

// New returns an empty slot.
func New() *Slot { return &Slot{changed: make(chan struct{})} }

// wakeLocked wakes all writers that wait. mu is held.
func (s *Slot) wakeLocked() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// Put gives the slot its port. lost is called when a write to it fails, and must not
// block.
func (s *Slot) Put(port Port, lost func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.port = port
	s.onFailure = lost
	s.lastProgress = time.Now()
	s.written = 0
	s.settled = 0
	s.leftDriver = 0
	s.wakeLocked()
}

// Remove removes the port. Call it before the port is closed. It returns how many bytes, at most, are lost with
// the port: its driver has taken them, and they may not have reached the device.
//
// Remove interrupts a write that is under way and waits for it, so that the count is complete.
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

// SinceWrite returns the time since the port last took a byte, or was put in.
func (s *Slot) SinceWrite() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.lastProgress)
}

// IsDead reports whether there is a port whose driver no longer answers.
func (s *Slot) IsDead() bool {
	q, ok := s.Current().(Queuer)
	if !ok {
		return false
	}
	_, err := q.Queued()
	return err != nil
}

// Leave ends the turn of w, or its place among the waiting writers.
func (w *Writer) Leave() {
	s := w.slot
	s.mu.Lock()
	defer s.mu.Unlock()
	at := slices.Index(s.waiting, w)
	if at >= 0 {
		s.waiting = slices.Delete(s.waiting, at, at+1)
	}
	if s.turn == w {
		s.turn = nil
	} else if at < 0 {
		return
	}
	s.wakeLocked()
}

// Yield ends the turn of w if another writer waits.
func (w *Writer) Yield() {
	s := w.slot
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.turn == w && len(s.waiting) > 0 {
		s.turn = nil
		s.wakeLocked()
	}
}

// isTurn reports whether w may write now. mu is held.
func (s *Slot) isTurn(w *Writer) bool {
	switch {
	case s.port == nil || s.writing != nil:
		return false
	case s.turn != nil:
		return s.turn == w
	}
	return len(s.waiting) == 0 || s.waiting[0] == w
}

// TryWrite writes what the driver takes at once and returns how many bytes that were. It
// writes nothing if another writer has its turn.
func (w *Writer) TryWrite(p []byte) int {
	s := w.slot
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.isTurn(w) {
		return 0
	}
	n, err := s.port.TryWrite(p)
	s.countLocked(n)
	if n > 0 && n < len(p) {
		s.turn = w
	}
	if err != nil {
		s.onFailure()
	}
	return n
}

// Write writes all of p. It waits for a port, for its turn, and for the driver. It
// returns os.ErrDeadlineExceeded at the deadline of w, and ErrStuck when its patience is
// over.
func (w *Writer) Write(p []byte) (int, error) { return w.WriteWithin(p, 0) }

// stopwatch returns a function that tells the time since the call, including any suspend.
func (w *Writer) stopwatch() func() time.Duration {
	began := time.Now()
	if w.Slept == nil {
		return func() time.Duration { return time.Since(began) }
	}
	before := w.Slept()
	return func() time.Duration { return time.Since(began) + w.Slept() - before }
}

// WriteWithin is Write for bytes that must not wait for a lost port for longer than limit; 0: they may. It
// returns ErrStale then. A port that is only slow still gets them.
func (w *Writer) WriteWithin(p []byte, limit time.Duration) (int, error) {
	s, expired := w.slot, w.expiry.passed()
	first, age := s.Current(), w.stopwatch()
	for done := 0; ; {
		port, changed, check := s.begin(w)
		if chans.IsClosed(expired) {
			s.finish(w, port, 0, expired, nil)
			return done, os.ErrDeadlineExceeded
		}
		if s.isStuck(w) {
			s.finish(w, port, 0, expired, nil)
			return done, ErrStuck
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
			continue // and check the deadline and the patience
		}
		select { // wait until the failed port is taken out
		case <-changed:
		case <-expired:
		}
	}
}

// SetPatience makes the writes of w end with ErrStuck when the port has taken no byte,
// from any writer, for the time d. The time begins now at the earliest, and again when a
// new port is put in. A second call changes nothing.
func (w *Writer) SetPatience(d time.Duration) {
	s := w.slot
	s.mu.Lock()
	defer s.mu.Unlock()
	if w.stuckTimeout > 0 {
		return
	}
	w.stuckTimeout = d
	w.stuckTimeoutSetAt = time.Now()
	if s.turn == w && s.writing != nil {
		_ = s.writing.SetWriteDeadline(time.Now()) // wakes Write, which then goes on with patience
	}
	s.wakeLocked()
}

// isStuck reports whether the patience of w is over.
func (s *Slot) isStuck(w *Writer) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return w.stuckTimeout > 0 && s.port != nil && min(time.Since(s.lastProgress), time.Since(w.stuckTimeoutSetAt)) >= w.stuckTimeout
}

// begin returns the port if w may write now. Otherwise port is nil, w is among the
// waiting writers until Leave, and changed is closed when it may try again. If w has a
// patience, look fires when it must check that, and its write to the port gets a short
// deadline: only after a write is it known how much the port took.
func (s *Slot) begin(w *Writer) (port Port, changed <-chan struct{}, check <-chan time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if w.stuckTimeout > 0 {
		check = time.After(w.stuckTimeout / checksPerTimeout)
	}
	if !s.isTurn(w) {
		if s.turn != w && !slices.Contains(s.waiting, w) {
			s.waiting = append(s.waiting, w)
		}
		return nil, s.changed, check
	}
	if len(s.waiting) > 0 && s.waiting[0] == w {
		s.waiting = slices.Delete(s.waiting, 0, 1)
	}
	s.turn = w
	s.writing = s.port
	until := w.expiry.deadline()
	soon := time.Now().Add(w.stuckTimeout / checksPerTimeout)
	if check != nil && (until.IsZero() || until.After(soon)) {
		until = soon
	}
	if !until.IsZero() {
		_ = s.port.SetWriteDeadline(until)
	}
	return s.port, s.changed, check
}

// checksPerTimeout is how many times during its patience a writer checks whether the port takes
// bytes.
const checksPerTimeout = 4

// finish ends a write to port, which took n bytes.
func (s *Slot) finish(w *Writer, port Port, n int, expired <-chan struct{}, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if port == nil {
		return
	}
	s.writing = nil
	if s.turn != w || s.port != port {
		s.wakeLocked() // w has called Leave meanwhile, or Remove waits
	}
	late := chans.IsClosed(expired) || errors.Is(err, os.ErrDeadlineExceeded)
	if late || w.stuckTimeout > 0 || !w.expiry.deadline().IsZero() {
		_ = port.SetWriteDeadline(time.Time{})
	}
	if s.port != port {
		s.written += uint64(max(n, 0))
		return
	}
	s.countLocked(n)
	if err != nil && !late {
		s.onFailure()
	}
}

// SetDeadline makes writes of w end at t, also one that waits already. The zero time
// means no deadline.
func (w *Writer) SetDeadline(t time.Time) {
	w.expiry.set(t)
	s := w.slot
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.turn == w && s.writing != nil && s.port != nil { // without a port, the deadline is that of Remove
		_ = s.writing.SetWriteDeadline(t)
	}
}

// countLocked counts n bytes that the driver took. mu is held.
func (s *Slot) countLocked(n int) {
	if n <= 0 {
		return
	}
	s.written += uint64(n)
	s.lastProgress = time.Now()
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

// tick runs on the timer's own goroutine.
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

// settleLocked asks the driver how many bytes it has and updates settled. It reports
// whether the driver answered. mu is held.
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
