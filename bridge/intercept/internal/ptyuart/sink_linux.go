package ptyuart

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/serialspan/serialspan/bridge/internal/dialogue"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus/consumer"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// sink is the link.Sink of a connection's Use. It also reports lost bytes to the user.
type sink struct {
	*input
	note func(error)
	*losses
}

// losses counts the bytes that a connection has lost.
type losses struct {
	lost atomic.Uint64 // in both directions, as far as the user has been told
	// In a long wait, a program may write for days without a device. So those bytes are added up, and
	// reported when it ends.
	isInLongWait atomic.Bool
	discarded    atomic.Uint64
}

var (
	_ use.SessionObserver = sink{}
	_ use.LossObserver    = sink{}
	_ use.StatusObserver  = sink{}
	_ consumer.Terminal   = sink{}
	_ dialogue.Terminal   = sink{}
)

// Purge implements link.Sink. It does nothing, because owners never send a purge.
func (sink) Purge(uint64) {}

// Apply implements link.Sink.
func (s sink) Apply(_ context.Context, c session.Control) {
	switch c.Kind {
	case session.KindGap:
		s.noteLoss("from", c.Lost, c.Unknown)
	case session.KindLoss:
		s.noteLoss("for", c.Lost, c.Unknown)
	}
}

// StatusChanged tells the user when a long wait begins.
func (s sink) StatusChanged() {
	if s.use.View().IsInLongWait && !s.isInLongWait.Swap(true) {
		s.note(errors.New("the hold time has expired; the port stays open, but writes are discarded and inputs are frozen until the device is back"))
	}
}

// SessionBegins tells the user when a long wait ends. If afterGap is set, it warns that bytes from the device may have
// been lost between two sessions.
func (s sink) SessionBegins(afterGap bool) {
	if s.isInLongWait.Swap(false) {
		s.note(errors.New("the device is back"))
	}
	s.noteDiscarded()
	if afterGap {
		s.noteLoss("from", 0, true)
	}
}

// BytesLost warns that up to n bytes for the device were lost when a session ended.
func (s sink) BytesLost(n uint64) {
	s.discarded.Add(n)
	if !s.isInLongWait.Load() {
		s.noteDiscarded()
	}
}

// noteDiscarded warns of the lost bytes for the device that the user has not been told about.
func (s sink) noteDiscarded() {
	if n := s.discarded.Swap(0); n > 0 {
		s.noteLoss("for", n, false)
	}
}

// noteLoss warns of a loss. Identical notes are printed only once, so later losses include the total. On a Modbus bus
// they do not, because a program may repeat an invalid request for ever.
func (s sink) noteLoss(direction string, n uint64, unknown bool) {
	switch total := s.lost.Add(n); {
	case unknown:
		s.note(fmt.Errorf("bytes %s the device may have been lost", direction))
	case total == n || s.use.IsModbus():
		s.note(fmt.Errorf("up to %d bytes %s the device were lost", n, direction))
	default:
		s.note(fmt.Errorf("up to %d bytes %s the device were lost (%d in total)", n, direction, total))
	}
}
