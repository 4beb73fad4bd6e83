package dialogue

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/dialogue/habit"
	"github.com/serialspan/serialspan/bridge/session"
)

// linger decides whether a session is worth keeping beyond the hold time, and tells the owner. Dialogue.mu guards it.
type linger struct {
	dialogue  *Dialogue
	purpose   uint64    // what the owner was last asked for, or 0; see session.KindLingers
	notBefore time.Time // the earliest time to ask
	ends      []uint64  // see unacknowledgedLocked
	// mayWrite says that a record of version 0.12.0 leaves open whether the program has written after its setup.
	mayWrite atomic.Bool
}

// OnlyListens reports whether the program may get the device's data of a long outage. One that writes after its setup may
// not, because it could act on an old report, such as a badge at a door.
func (d *Dialogue) OnlyListens() bool { return !d.memory.hasWriter.Load() && !d.linger.mayWrite.Load() }

// noteWriterLocked records that the program writes after its setup.
func (s *linger) noteWriterLocked() {
	d := s.dialogue
	d.ledger.setup.writesLater = true
	d.memory.hasWriter.Store(true)
	if d.config.OnWriter != nil {
		d.config.OnWriter()
	}

	// Only a patient poll lets such a session continue. The owner holds old reports, which the fence discards.
	if s.purpose == session.LingerForData && d.config.Port.IsKept() && s.awaitsPollLocked() {
		f := fenceForOldReports()
		f.guardsSetup = d.ledger.setup.mayBeNeeded() && !d.ledger.setup.nmea.IsFound
		d.fences.add(f)
	}
}

// chooseLocked returns why the session is worth keeping beyond the hold time, as Bits of session.KindLingers.
func (s *linger) chooseLocked() uint64 {
	d := s.dialogue
	switch {
	case !d.config.LossIsFatal:
		return 0
	case d.OnlyListens():
		return session.LingerForData
	case !s.mayBePatientLocked() || d.ledger.setup.hearsUnasked:
		return 0
	case s.purpose == session.LingerForResponse || s.awaitsPollLocked():
		return session.LingerForResponse
	}
	return 0
}

// updateLocked tells the owner whether the session is worth keeping beyond the hold time.
func (s *linger) updateLocked(now time.Time) {
	d := s.dialogue
	purpose := s.chooseLocked()
	switch {
	case d.link == nil || purpose == s.purpose || !d.closedAt.IsZero():
		return
	case purpose != 0 && now.Before(s.notBefore):
		d.wakeLocked(s.notBefore)
		return
	}

	end, _ := d.link.Place(session.Control{Kind: session.KindLingers, Bits: purpose})
	if end == 0 { // the link has no room, and the owner only waits longer
		s.purpose = 0
		return
	}
	d.link.FlushSoon()
	s.purpose = purpose
	s.ends = append(s.unacknowledgedLocked(), end)
}

// unacknowledgedLocked returns the offsets after the session.KindLingers that the owner has not acknowledged.
func (s *linger) unacknowledgedLocked() []uint64 {
	acknowledged := s.dialogue.link.Progress().Acknowledged
	s.ends = slices.DeleteFunc(s.ends, func(end uint64) bool { return end <= acknowledged })
	return s.ends
}

// mayBePatientLocked reports whether the program may wait for a response without a timeout. Only on a PTY is it safe to
// offer the response after any length of time.
func (s *linger) mayBePatientLocked() bool {
	d := s.dialogue
	return !d.program.givesUp && d.config.Terminal != nil
}

// awaitsPollLocked reports whether the program may still wait for the response to its latest write, which is a poll.
func (s *linger) awaitsPollLocked() bool {
	d := s.dialogue
	r := d.last
	return s.mayBePatientLocked() && r != nil && r.class == habit.Poll && r.syntax != habit.Unknown && !d.isAnsweredLocked(r)
}

// isOnlyPollPendingLocked reports whether a patient program's poll is all that the session has yet to deliver. Anything
// else, such as a pulse of DTR, must not arrive later than the hold time.
func (s *linger) isOnlyPollPendingLocked() bool {
	d := s.dialogue
	r := d.last
	if !s.awaitsPollLocked() || r.link == nil || r.link != d.link {
		return false
	}

	harmless := uint64(len(s.unacknowledgedLocked()))
	if !r.isAcked() {
		harmless += uint64(r.size)
	}
	p := r.link.Progress()
	return p.Sent-p.Acknowledged <= harmless
}
