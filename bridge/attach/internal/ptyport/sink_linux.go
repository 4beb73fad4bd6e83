package ptyport

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/dialogue"
	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus/consumer"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// sink delivers a session's bytes to the PTY. It ignores controls.
type sink struct {
	*pty.PTY
	received *sample // gets a copy of the delivered bytes

	// isBackedUp is set when a write finds the PTY full, and cleared when a TryWrite fits completely. A
	// Link calls TryWrite only when it has no bytes queued, so such a write shows that the backlog is
	// gone.
	isBackedUp atomic.Bool

	hasFailed atomic.Bool  // a write has failed, so the Link delivers nothing more
	isClosed  atomic.Bool  // the program has closed the PTY
	writing   sync.RWMutex // each write holds a read lock, so that close can wait for it
}

var (
	_ consumer.Terminal = (*sink)(nil)
	_ dialogue.Terminal = (*sink)(nil)
)

// TryWrite implements link.Sink.
func (s *sink) TryWrite(p []byte) (int, error) {
	s.writing.RLock()
	defer s.writing.RUnlock()
	if s.isClosed.Load() {
		return 0, pty.ErrNotOpen
	}

	n, err := s.PTY.TryWrite(p)
	s.received.add(p[:n])
	s.isBackedUp.Store(n < len(p))
	return n, s.note(err)
}

// Write implements link.Sink. It tries a non-blocking write first, because a call of Write does not
// prove that the PTY is full: the bytes may only have been queued behind a control.
func (s *sink) Write(p []byte) (int, error) {
	s.writing.RLock()
	defer s.writing.RUnlock()
	if s.isClosed.Load() {
		return 0, pty.ErrNotOpen
	}

	s.received.add(p)
	n, err := s.PTY.TryWrite(p)
	if err != nil || n == len(p) {
		return n, s.note(err)
	}
	s.isBackedUp.Store(true)
	more, err := s.PTY.Write(p[n:])
	return n + more, err
}

func (s *sink) note(err error) error {
	if err != nil {
		s.hasFailed.Store(true)
	}
	return err
}

// close makes all writes fail, including a blocked one. The next program may open the PTY while this sink's Use is
// still running, and must not receive the responses for the closed program.
func (s *sink) close() {
	if s.isClosed.Swap(true) {
		return
	}

	_ = s.SetWriteDeadline(time.Unix(1, 0)) // a deadline in the past interrupts Write
	s.writing.Lock()
	defer s.writing.Unlock()
	_ = s.SetWriteDeadline(time.Time{})
}

func (*sink) Apply(context.Context, session.Control) {}

func (*sink) Purge(uint64) {}

// handleFlush reacts to the program flushing its input. Linux has already emptied the PTY. The agent
// learns of the flush late, and the owner later still, so purging there would also drop newer bytes.
// They therefore drop only the bytes that are backed up behind a full PTY. Bytes that are in the PTY now
// are kept: if poll has already reported them, pyserial would mistake the empty read for a disconnect.
func (s *sink) handleFlush(u *use.Use) {
	if !s.isBackedUp.Load() {
		u.Purge(use.PurgeHeld)
		return
	}
	l := u.Link()
	if l.Waiting() > 0 { // more bytes may be queued at the owner
		u.Purge(session.PurgeReceive)
	}
	l.DiscardUntil(0) // also aborts a blocked Write, which has not written to the PTY since the flush
	u.Purge(use.PurgeHeld)
	s.isBackedUp.Store(false)
}
