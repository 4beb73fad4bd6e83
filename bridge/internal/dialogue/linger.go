package dialogue

import (
	"time"

	"github.com/serialspan/serialspan/bridge/internal/dialogue/habit"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus/consumer"
	"github.com/serialspan/serialspan/bridge/session"
)

// OnlyListens reports whether the program may get the device's data of a long outage. One that writes after its setup may
// not, because it could act on an old report, such as a badge at a door.
func (d *Dialogue) OnlyListens() bool { return !d.memory.hasWriter.Load() }

// noteWriterLocked records that the program writes after its setup.
func (d *Dialogue) noteWriterLocked() {
	d.ledger.setup.writesLater = true
	if d.lingers == session.LingerForData && d.config.Port.IsKept() { // the owner holds old reports, which the fence discards
		d.fences.add(fence{
			request: &exchange{wasHeld: true}, patience: consumer.TypicalTimeout, tolerance: noticeableDelay,
			guardsSetup: d.ledger.setup.mayBeNeeded() && !d.ledger.setup.nmea.IsFound,
		})
	}
	d.setWriterLocked(true)
}

// forgetWriterLocked must be called when the device has sent something.
func (d *Dialogue) forgetWriterLocked(now time.Time) {
	if !d.OnlyListens() && !d.ledger.setup.writesLater && now.Sub(d.began) >= writerMemory {
		d.setWriterLocked(false)
		d.updateLingerLocked(now)
	}
}

func (d *Dialogue) setWriterLocked(has bool) {
	if d.memory.hasWriter.Swap(has) != has && d.config.OnWriter != nil {
		d.config.OnWriter(has)
	}
}

// lingerPurposeLocked returns why the session is worth keeping beyond the hold time, as Bits of session.KindLingers.
func (d *Dialogue) lingerPurposeLocked() uint64 {
	switch {
	case !d.config.MayHangUp:
		return 0
	case d.OnlyListens():
		return session.LingerForData
	case d.mayBePatientLocked() && d.last.syntax != habit.Unknown && !d.ledger.setup.hearsUnasked:
		return session.LingerForResponse
	}
	return 0
}

// updateLingerLocked tells the owner whether the session is worth keeping beyond the hold time.
func (d *Dialogue) updateLingerLocked(now time.Time) {
	purpose := d.lingerPurposeLocked()
	switch {
	case d.link == nil || purpose == d.lingers || !d.closedAt.IsZero():
	case purpose != 0 && now.Before(d.lingerAt):
		d.wakeLocked(d.lingerAt)
	case d.link.OfferControl(session.Control{Kind: session.KindLingers, Bits: purpose}):
		d.lingers = purpose
	default:
		d.lingers = 0 // the owner only waits longer
	}
}

// mayBePatientLocked reports whether the program polls, and may wait for a response without a timeout. Only on a PTY is it
// safe to offer the response after any length of time.
func (d *Dialogue) mayBePatientLocked() bool {
	return d.ledger.setup.polls && d.last != nil && !d.program.givesUp && d.config.Terminal != nil
}

// awaitsPollLocked reports whether the program may still wait for the response to its latest write, which is a poll.
func (d *Dialogue) awaitsPollLocked() bool {
	r := d.last
	return d.mayBePatientLocked() && r.class == habit.Poll && r.syntax != habit.Unknown && !d.isAnsweredLocked(r)
}

// isOnlyPollPendingLocked reports whether a patient program's poll is all that the session has yet to deliver. Anything
// else, such as a pulse of DTR, must not arrive later than the hold time.
func (d *Dialogue) isOnlyPollPendingLocked() bool {
	if !d.awaitsPollLocked() || d.last.link == nil {
		return false
	}
	r, p := d.last, d.last.link.Progress()
	return p.Sent == p.Acknowledged || (p.Sent == r.end && p.Sent-p.Acknowledged <= uint64(r.size))
}
