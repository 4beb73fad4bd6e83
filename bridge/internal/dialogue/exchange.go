package dialogue

import (
	"time"

	"github.com/serialspan/serialspan/bridge/internal/dialogue/habit"
	"github.com/serialspan/serialspan/bridge/internal/stream/age"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/session"
)

const (
	// shortestWait is how long a program must stay silent after a write to count as waiting for a response. A response
	// that takes this much longer than usual is overdue.
	shortestWait = 200 * time.Millisecond
	// noticeableDelay is the delay by the link from which a program may have timed out.
	noticeableDelay = 150 * time.Millisecond
	// responseLength is how long after its first byte a response of an unknown syntax ends. Later bytes are unasked.
	responseLength = time.Second
	// maxSample is how many bytes of a response are kept to classify it.
	maxSample = 2 * habit.MaxRequest
)

// exchange is one write of the program, with its response.
type exchange struct {
	data   []byte // nil if it is longer than habit.MaxRequest
	size   int
	class  habit.Class
	syntax habit.Syntax // Unknown if the program does not wait for its responses
	stamp  age.Stamp
	at     time.Time // the earliest time at which the program can have written it

	link    *link.Consumer // nil while it is held back, and after it was dropped
	end     uint64         // the offset after it
	resumed int            // link.Progress.Resumed when it was sent, or -1 if that was in an earlier session
	ackedAt time.Time
	sentAt  time.Time
	// priorAckTime is the ackTime of the write before it, or 0 unless that ACK had arrived when it was sent.
	priorAckTime time.Duration

	isFirst       bool // the program's first write
	isNew         bool // a command that the program has not sent before; false once Printer has counted it
	expectsAnswer bool // the device has answered the latest commands before it
	isGivenUp     bool // it was read together with a later request
	wasHeld       bool
	endsLinger    bool // the session may have outlasted its hold time
	// outlivedHold says that it was held back past the hold time, or is being sent for the second time.
	outlivedHold bool

	patience time.Duration // how long the program had waited when it gave up
	pingedAt time.Time     // zero unless a PING awaits its PONG
	pongAt   time.Time
	stall    time.Duration // the longest wait for a PONG while the response was overdue

	response    habit.Response
	sample      []byte // the start of the device's bytes since the write
	firstByteAt time.Time
	lastByteAt  time.Time
	isComplete  bool
	hasDrained  bool // see abandoned.hasDrained
	isLate      bool // the link has delayed the response
}

// isAnswered reports whether the response has arrived. Some SCPI devices end it with a carriage return alone.
func (r *exchange) isAnswered() bool {
	if r.syntax == habit.Unknown || r.isComplete {
		return len(r.sample) > 0
	}
	return r.syntax == habit.SCPI && len(r.sample) > 0 && r.sample[len(r.sample)-1] == '\r'
}

// add records bytes that have arrived after the write.
func (r *exchange) add(p []byte, now time.Time) {
	if len(r.sample) == 0 {
		r.firstByteAt = now
	}
	if r.syntax != habit.Unknown || now.Sub(r.firstByteAt) < responseLength {
		r.lastByteAt = now
		r.sample = append(r.sample, p[:min(len(p), maxSample-len(r.sample))]...)
	}
}

// isAcked reports whether the owner has passed the write to the device. The link keeps only the time of its latest
// ACK, so call isAcked before a later write can be acknowledged.
func (r *exchange) isAcked() bool {
	if r.ackedAt.IsZero() {
		r.refresh()
	}
	return !r.ackedAt.IsZero()
}

// ackTime returns how long the ACK took after the write was sent, or 0 if none has been seen.
func (r *exchange) ackTime() time.Duration { return max(0, r.ackedAt.Sub(r.sentAt)) }

func (r *exchange) refresh() {
	if r.link != nil {
		r.update(r.link.Progress())
	}
}

func (r *exchange) update(p link.Progress) {
	if r.ackedAt.IsZero() && p.Acknowledged >= r.end {
		r.ackedAt = p.AckedAt
	}

	switch {
	case r.pingedAt.IsZero():
	case p.VerifiedAt.After(r.pingedAt): // somebody else has seen the PONG, and sent another PING
		r.pingedAt = time.Time{}
	case !p.AwaitsPong:
		r.pongAt = p.VerifiedAt.Add(p.PongWait)
		r.stall = max(r.stall, r.pongAt.Sub(r.pingedAt))
		r.pingedAt = time.Time{}
	}
}

// ping sends a PING, unless the previous one is unanswered. Only that tells a stalled link from a slow device, once
// the write is acknowledged.
func (r *exchange) ping() {
	r.refresh()
	if r.pingedAt.IsZero() {
		r.link.Verify()
		r.pingedAt = time.Now()
	}
}

// lacksPong reports whether the link has yet to show that it works. Once a PONG has followed the ACK, a later PING
// counts only when it is overdue: on a slow link, one is often on its way.
func (r *exchange) lacksPong(now time.Time, times habit.Times) bool {
	if r.pingedAt.IsZero() {
		return false
	}
	return !r.pongAt.After(r.ackedAt) || now.Sub(r.pingedAt) > r.presentRoundTrip(times)+noticeableDelay
}

// delay returns a lower bound on the time for which the write or its response has been delayed so far, by anything but
// the device.
func (r *exchange) delay(now time.Time, times habit.Times) time.Duration {
	return max(r.linkDelay(r.at, now, times), r.stamp.OutageAge())
}

// isInTime reports whether the link has not delayed r since it was sent.
func (r *exchange) isInTime(now time.Time, times habit.Times) bool {
	return r.linkDelay(r.sentAt, now, times) <= noticeableDelay
}

// linkDelay returns the delay that the link's ACKs and PONGs show, counted from the given time.
func (r *exchange) linkDelay(from, now time.Time, times habit.Times) time.Duration {
	p := r.link.Progress()
	r.update(p)
	if p.Resumed != r.resumed {
		return now.Sub(from)
	}

	waited := now.Sub(from)
	if !r.ackedAt.IsZero() {
		waited = r.ackedAt.Sub(from)
	}
	waited = max(waited-session.AckDelay, r.stall)
	if !r.pingedAt.IsZero() {
		waited = max(waited, now.Sub(r.pingedAt))
	}
	return waited - roundTrip(p, times)
}

// roundTrip returns the link's usual round trip. Its latest measurement may include an outage.
func roundTrip(p link.Progress, times habit.Times) time.Duration {
	if times.IsKnown {
		return min(p.RoundTrip, times.Usual)
	}
	return min(p.RoundTrip, time.Second)
}

// presentRoundTrip is like roundTrip, but also accepts a long measurement if the ACK before r took as long. That is
// a lasting queue, as in an upload, which delays the next request as much as r.
func (r *exchange) presentRoundTrip(times habit.Times) time.Duration {
	p := r.link.Progress()
	return max(roundTrip(p, times), min(p.RoundTrip, r.priorAckTime))
}

// The time that a device gets for a response is its recent time plus a half and graceMargin, within these limits.
const (
	graceMargin  = 100 * time.Millisecond
	unknownGrace = 600 * time.Millisecond
	longestGrace = 2 * time.Second
)

// responseTime returns how long a response may take after its request was sent on a working link.
func responseTime(times habit.Times) time.Duration {
	if !times.IsKnown {
		return unknownGrace
	}
	return min(times.Slow*3/2+graceMargin, longestGrace)
}

// grace is like responseTime, but counts from the request's ACK.
func grace(l *link.Consumer, times habit.Times) time.Duration {
	if inLink := l.Progress().ShortestRoundTrip; inLink < times.Slow { // otherwise an outage has delayed the only PING
		times.Slow -= inLink
	}
	times.Slow = min(times.Slow, times.SlowOwn)
	return responseTime(times)
}

// allowance returns how long the device may take to respond to r after the program has given r up. A device can need
// the program's whole timeout, for example after power-up. The result is slightly less than r.patience, so that each
// unanswered poll reduces the delay of the next one.
func (r *exchange) allowance() time.Duration {
	return min(r.patience-2*releasePoll, longestGrace)
}
