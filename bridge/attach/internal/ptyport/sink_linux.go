package ptyport

import (
	"context"
	"sync/atomic"

	"github.com/serialspan/serialspan/bridge/internal/modbus/consumer"
	"github.com/serialspan/serialspan/bridge/internal/pty"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// sink delivers a session's bytes to the PTY. It ignores controls.
type sink struct {
	*pty.PTY
	// isBackedUp: a write has found the PTY full, and no TryWrite has fitted since. A link calls
	// TryWrite only while no bytes wait.
	isBackedUp atomic.Bool
}

var _ consumer.Terminal = (*sink)(nil)

// TryWrite implements link.Sink.
func (s *sink) TryWrite(p []byte) (int, error) {
	n, err := s.PTY.TryWrite(p)
	s.isBackedUp.Store(n < len(p))
	return n, err
}

// Write implements link.Sink. It also gets bytes that have only waited for a control, so the call
// alone does not mean that the PTY is full.
func (s *sink) Write(p []byte) (int, error) {
	n, err := s.PTY.TryWrite(p)
	if err != nil || n == len(p) {
		return n, err
	}
	s.isBackedUp.Store(true)
	more, err := s.PTY.Write(p[n:])
	return n + more, err
}

func (*sink) Apply(context.Context, session.Control) {}

func (*sink) Purge(uint64) {}

// handleFlush follows the application's flush of its input, with which Linux has emptied the PTY. The
// agent learns of that late, and the owner later still, so both would also drop newer bytes. Therefore
// they drop only what is backed up behind a full PTY. Bytes in the PTY stay: if poll has reported them,
// pyserial takes an empty read for a disconnect.
func (s *sink) handleFlush(u *use.Use) {
	if !s.isBackedUp.Load() {
		u.Purge(use.PurgeHeld)
		return
	}
	l := u.Link()
	if l.Waiting() > 0 { // more may wait at the owner
		u.Purge(session.PurgeReceive)
	}
	l.DiscardUntil(0) // also ends a Write that waits, which has left the emptied PTY alone
	u.Purge(use.PurgeHeld)
	s.isBackedUp.Store(false)
}
