package dialogue

import (
	"time"

	"github.com/serialspan/serialspan/bridge/internal/dialogue/habit"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus/consumer"
	"github.com/serialspan/serialspan/bridge/session"
)

const (
	// maxLate is the size of the longest response that is held back. It fits into the input of a PTY.
	maxLate = 4000
	// lateSilence ends a late response that stays incomplete.
	lateSilence = 500 * time.Millisecond
	// blindDelay is the delay from which a response is late for a program whose input is hidden, unless its timeout is
	// known to be shorter. A lost packet or a short pause of an agent causes less.
	blindDelay = 450 * time.Millisecond
	// longestTimeout is longer than the default timeouts of common Modbus and SCPI libraries.
	longestTimeout = 10 * time.Second
	// trustedTimeout limits the estimate of a timeout, which includes any pause that a program makes after a failure.
	trustedTimeout = 1500 * time.Millisecond
	// slowOpen is how long a first response may take without an outage, as when a gateway connects.
	slowOpen = 2500 * time.Millisecond
	// lastPing is how long after a write its link is still checked.
	lastPing = 8 * time.Second
	// maxInspections is how many responses are checked to see whether the program reads at once.
	maxInspections = 3
)

// lateResponse is the response to the latest request, while it is held back because the program may have timed out.
type lateResponse struct {
	data     []byte
	handover *handover // nil until the response is complete, and for a program whose input is hidden
	isBlind  bool      // there is no way to see whether the program waits
}

// isWithheld reports whether there is a response that the program has not got.
func (l *lateResponse) isWithheld() bool {
	return len(l.data) > 0 && (l.handover == nil || l.handover.state != finished)
}

// cancel drops the response.
func (l *lateResponse) cancel() {
	if l.handover != nil {
		l.handover.cancel()
	}
	*l = lateResponse{}
}

// receiveResponseLocked handles the bytes that follow the latest request, which has a known syntax and no complete
// response yet. It returns the bytes to deliver now, as abandoned.discard does.
func (d *Dialogue) receiveResponseLocked(r *exchange, p []byte, now time.Time) []byte {
	n, match := r.response.Add(p)
	if match == habit.Foreign {
		r.response.Reset()
		return d.releaseLateLocked(p)
	}

	isHeld := len(d.late.data) > 0 || d.mustHoldLocked(r, now)
	r.add(p[:n], now)
	r.isComplete = match == habit.Complete
	switch {
	case n < len(p):
		d.noteUnaskedLocked(p[n:])
	case isHeld && len(d.late.data)+n <= maxLate && d.late.handover == nil:
		d.late.data = append(d.late.data, p...)
		d.wakeLocked(now)
		return nil
	case r.isComplete && !r.isLate && d.config.Terminal != nil && d.program.inspections < maxInspections && !d.program.isPrompt:
		d.inspectAt = now.Add(readTime)
		d.wakeLocked(d.inspectAt)
	}
	return d.releaseLateLocked(p)
}

// releaseLateLocked gives up holding a response back, because p follows it. It returns both.
func (d *Dialogue) releaseLateLocked(p []byte) []byte {
	if len(d.late.data) == 0 {
		return p
	}

	if d.late.isWithheld() {
		p = append(d.late.data, p...)
	}
	d.late.cancel()
	return p
}

// mustHoldLocked reports whether the next bytes of r's response must be held back. It also sets r.isLate.
func (d *Dialogue) mustHoldLocked(r *exchange, now time.Time) bool {
	if now.Sub(r.at) < shortestWait || !d.closedAt.IsZero() || d.program.flushesInput() {
		return false
	}

	times := d.memory.habit.ResponseTimes()
	isOverdue := now.Sub(r.at) >= times.Usual+shortestWait
	if !isOverdue || (!r.wasHeld && r.delay(now, times) <= noticeableDelay) {
		return false
	}

	// The next write takes an unread response back in time, if the program sleeps after it or Send runs within it.
	r.isLate = true
	isTakenBack := d.config.Input != nil && (d.config.Terminal == nil || d.program.sleepsFirst())
	closesNext := r.isFirst && d.memory.asksOnce.Load()
	if isTakenBack || closesNext {
		return false
	}
	return d.config.Terminal != nil || d.mayHaveTimedOutLocked(r, now, times)
}

// mayHaveTimedOutLocked estimates whether a program whose input is hidden has stopped waiting for a delayed response.
func (d *Dialogue) mayHaveTimedOutLocked(r *exchange, now time.Time, times habit.Times) bool {
	took, p := now.Sub(r.at), &d.program
	patience := max(consumer.TypicalTimeout, p.slowest*3/2)
	if p.givesUp {
		timeout := p.timeout - graceMargin
		isPastTimeout := took >= p.timeout && p.slowest <= p.timeout // a longer wait would show that the estimate is too low
		if isPastTimeout || took >= max(timeout, p.slowest*5/4) {
			return true
		}
		if p.hasShownTimeout {
			patience = max(patience, min(timeout, trustedTimeout))
		}
	}

	allowed := blindDelay
	if r.isFirst { // it has also waited for its session
		allowed += 2 * roundTrip(r.link.Progress(), times)
	}
	return took >= patience && r.delay(now, times) > allowed
}

// dropLateLocked drops the response that is held back, if there is one.
func (d *Dialogue) dropLateLocked() {
	if d.late.isWithheld() {
		d.uncounted.discarded += len(d.late.data)
	}
	d.late.cancel()
}

// takeBackLocked removes the late response to r from the input, if the program has not read it.
func (d *Dialogue) takeBackLocked(r *exchange) {
	d.dropLateLocked()
	if !r.isLate || d.config.Input == nil {
		return
	}
	if n, _, isVisible := d.config.Input.Unread(); isVisible && n > 0 && n <= len(r.sample) {
		d.uncounted.discarded += d.config.Input.TakeBack()
	}
}

// stepLateLocked tries to hand the late response over. It returns the bytes that the caller must deliver.
func (d *Dialogue) stepLateLocked(now time.Time) []byte {
	l, r := &d.late, d.last
	if len(l.data) == 0 {
		return nil
	}
	if endsAt := r.lastByteAt.Add(lateSilence); !r.isAnswered() && now.Before(endsAt) {
		d.wakeLocked(endsAt)
		return nil
	}

	if d.config.Terminal != nil && !l.isBlind {
		if l.handover == nil {
			l.handover = &handover{terminal: d.config.Terminal, response: l.data, mayBePatient: !d.program.givesUp}
			if d.program.givesUp {
				l.handover.waitsUntil = r.at.Add(d.program.timeout)
			}
		}
		switch result, wake := l.handover.step(now); result {
		case pending:
			d.wakeLocked(wake)
			return nil
		case handedOver:
			*l = lateResponse{}
			return nil
		}

		l.handover = nil
		l.isBlind = true
		if !d.mayHaveTimedOutLocked(r, r.lastByteAt, d.memory.habit.ResponseTimes()) {
			return d.releaseLateLocked(nil)
		}
	}
	return d.stepBlindLocked(r, now)
}

// stepBlindLocked decides about a late response for a program whose input is hidden. A program that had timed out would
// have sent its next request after its usual rest, so one that stays silent for longer still waits. If its rest is
// unknown, it is hung up instead, unless its session was merely slow to open.
func (d *Dialogue) stepBlindLocked(r *exchange, now time.Time) []byte {
	dueAt := r.at.Add(longestTimeout + d.program.rest*5/4)
	isSure := d.program.knowsRest && !r.outlivedHold
	if r.isFirst && r.lastByteAt.Sub(r.at) < slowOpen {
		dueAt = r.at.Add(slowOpen)
		isSure = true
	}

	switch {
	case d.program.givesUp:
	case !isSure && d.config.MayHangUp:
		d.awaitRetryLocked(r, r.at.Add(session.DefaultHold))
	case now.Before(dueAt):
		d.wakeLocked(dueAt)
	default:
		return d.releaseLateLocked(nil)
	}
	return nil
}

// checkLinkLocked pings the owner while the response to the latest request is overdue, at growing intervals.
func (d *Dialogue) checkLinkLocked(now time.Time) {
	r := d.last
	if r == nil || r.link == nil || r.syntax == habit.Unknown || r.isAnswered() || d.program.flushesInput() {
		return
	}

	dueAt := r.at.Add(d.memory.habit.ResponseTimes().Usual + shortestWait)
	if !d.checkedAt.Before(dueAt) {
		dueAt = d.checkedAt.Add(d.checkedAt.Sub(r.at))
	}
	if !now.Before(dueAt) {
		for _, earlier := range d.abandoned.requests { // the link remembers only its latest PING
			earlier.refresh()
		}
		r.ping()
		d.checkedAt = now
		dueAt = now.Add(now.Sub(r.at))
	}
	if dueAt.Sub(r.at) < lastPing {
		d.wakeLocked(dueAt)
	}
}

// inspectLocked checks whether the program has read its latest response.
func (d *Dialogue) inspectLocked(now time.Time) {
	if d.inspectAt.IsZero() {
		return
	}
	if now.Before(d.inspectAt) {
		d.wakeLocked(d.inspectAt)
		return
	}

	d.inspectAt = time.Time{}
	if n, _, isVisible := d.config.Terminal.Unread(); isVisible {
		d.program.inspections++
		d.program.isPrompt = d.program.isPrompt || n == 0
	}
}
