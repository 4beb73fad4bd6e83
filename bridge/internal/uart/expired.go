package uart

import (
	"errors"
	"slices"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
)

// This file has the consumer's part of "Dated signals" in package session.

// ErrExpired is the error for a signal that was not carried out, because it was older than the device's age limit.
var ErrExpired = errors.New("the request was dropped, because it could not reach the device within max_stale")

// Awaited returns c with the mark that its program waits for the result. An open or a close never fails, and gets none.
func (s *State) Awaited(c session.Control) session.Control {
	if c.IsSignal() && !c.AtOpen && !c.AtClose {
		s.calls++
		c.Number = s.calls
	}
	return c
}

// noteExpired handles a KindExpired.
func (s *State) noteExpired(c session.Control) {
	if c.Bits&session.ExpiredHeld != 0 {
		s.pending |= pendingCaughtUp
	}

	at := slices.IndexFunc(s.unacked, func(r *Request) bool { return r.Control.Number == c.Number })
	if c.Number != 0 && at >= 0 {
		s.unacked[at].Err = ErrExpired
		s.reduce(at, line.ModemLines(c.Mask))
	}
}

// reduce forgets the unacknowledged request at this index, except for the levels that it gives to the outputs in kept.
func (s *State) reduce(at int, kept line.ModemLines) {
	r := s.unacked[at]
	s.unacked[at] = &Request{Control: Drive(line.ModemLines(r.Control.Mask)&kept, line.ModemLines(r.Control.Bits)), End: r.End}
}

// Withdraw keeps the next session from restating the waiting calls that switch an output on or begin a break. They would
// start a pulse, however old they are. Call it before NewSession, if the device has an age limit.
func (s *State) Withdraw(acked uint64) {
	s.applyAcked(acked)
	w := s.ackedSignals
	for at, r := range s.unacked {
		c := r.Control
		raised := line.ModemLines(c.Bits&c.Mask) &^ w.overlay(s.device.on, s.device.raisedByOpen)
		if beginsBreak := c.Kind == session.KindBreak && c.Bits != 0; c.Number != 0 && (raised != 0 || beginsBreak) {
			r.IsWithdrawn = true
			s.reduce(at, ^raised)
		}
		if !r.restated {
			w = w.after(s.unacked[at].Control, s.device.raisedByOpen)
		}
	}
}

// caughtUp returns the KindCaughtUp to send now. While signals are unacknowledged, more may be waiting for room.
func (s *State) caughtUp() session.Control {
	c := session.Control{Kind: session.KindCaughtUp}
	if s.hasUnackedSignal() {
		c.Bits = session.CaughtUpMayFollow
	}
	return c
}

func (s *State) hasUnackedSignal() bool {
	return slices.ContainsFunc(s.unacked, func(r *Request) bool { return r.Control.IsSignal() })
}
