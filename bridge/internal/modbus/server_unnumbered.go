package modbus

import (
	"bytes"
	"fmt"
	"slices"
	"time"
)

const (
	// copyTime is how long after an answer a server may send it again.
	copyTime = 500 * time.Millisecond
	// othersMemory is for how long no answer without a number counts after one that nobody has asked for.
	othersMemory = 5 * time.Minute
)

// received is an answer of a server, as an RTU frame.
type received struct {
	number uint16
	frame  []byte
	at     time.Duration
}

func (r received) equals(other received) bool {
	return r.number == other.number && bytes.Equal(r.frame, other.frame)
}

// unnumbered takes the answers of a server that has never repeated a transaction number. It gives them to their
// requests as a bus does, once it is sure that they are neither another client's nor copies.
type unnumbered struct {
	bus    rtu
	number uint16 // of the latest answer

	isSuspected bool      // an answer with another number has fitted a request
	trial       *received // the number of the last answer that was not trusted, and the time of the first
	isTrusted   bool

	due         int           // how many answers may still come
	othersUntil time.Duration // see othersMemory

	recent    []received    // of the last copyTime, and the latest
	doubles   bool          // the server has sent an answer twice
	copyUntil time.Duration // the copy of the latest answer may come until then

	held       *received // it answers the request under way, unless another answer comes before heldUntil
	heldUntil  time.Duration
	heldIsCopy bool // it may be one, so due still counts it
}

func (u *unnumbered) freeAt(now time.Duration, request []byte) time.Duration {
	at := u.bus.FreeAt(now, request)
	if u.doubles {
		return max(at, u.copyUntil)
	}
	return at
}

func (u *unnumbered) begin(now time.Duration, request []byte) {
	u.due = min(u.due, u.bus.doubts.count(now)) + 1
	u.bus.Begin(now, request)
}

func (u *unnumbered) giveUp(now time.Duration) {
	u.held = nil
	u.bus.GiveUp(now)
}

func (u *unnumbered) busyUntil() time.Duration {
	if u.held != nil {
		return u.heldUntil
	}
	return u.bus.BusyUntil()
}

// take takes an answer. It returns why that does not count for the request under way; "": it may, or it is known
// to be another's.
func (u *unnumbered) take(r received) (why string) {
	now, asked, own := r.at, u.bus.asked.request, u.bus.ownFit(r.frame)
	fits := own == exactFit || own == oddFit && len(r.frame) == AnswerSize(asked)
	late := u.bus.doubts.claimsOn(now, r.frame, nil, exactFit).oldest
	if asked == nil || !fits && late < 0 && isVendors(r.frame[1]) { // the former is for the previous process
		return ""
	}
	isCopy := u.isCopy(r)
	if isCopy || fits || late >= 0 {
		u.recent = append(u.recent, r)
	}
	if isCopy && (!fits || u.held != nil) {
		u.dropCopy(r, fits, late >= 0)
		return ""
	}
	if u.number, u.copyUntil = r.number, now+copyTime; !isCopy {
		if u.due--; u.due < 0 {
			u.due, u.othersUntil, u.trial = 0, now+othersMemory, nil
		}
	}
	switch {
	case now < u.othersUntil:
		u.held = nil
		return "has an unknown transaction ID, and the server also sends unsolicited responses; disconnect the server's other clients"
	case fits:
		u.hold(r, isCopy)
	case late >= 0:
		u.isSuspected = true
		u.bus.takeLate(now, late, r.frame)
	case u.bus.underWay:
		return whyUnfit(asked, r.frame)
	}
	return ""
}

// isCopy reports whether an answer may be the copy of an earlier one. A copy comes soon after its
// original, or else much sooner than an answer would.
func (u *unnumbered) isCopy(r received) bool {
	isEarly := !u.bus.underWay || r.at < u.bus.left+u.bus.nextAnswerIn(r.frame[0])/4
	for len(u.recent) > maxTransactions || len(u.recent) > 0 && r.at >= u.recent[0].at+copyTime && (len(u.recent) > 1 || !isEarly) {
		u.recent = u.recent[1:]
	}
	return slices.ContainsFunc(u.recent, r.equals)
}

// dropCopy drops a copy. mayBeLate: it may also be the equal answer to a request that was given up.
func (u *unnumbered) dropCopy(r received, fits, mayBeLate bool) {
	if fits && !r.equals(*u.held) { // either of the two can be the answer
		u.held = nil
	}
	if u.doubles {
		u.copyUntil = 0
	}
	u.doubles = u.doubles || !mayBeLate
}

// hold keeps an answer for as long as a better one may follow: the true one after a copy, or one with the
// request's number.
func (u *unnumbered) hold(r received, isCopy bool) {
	u.doubles = u.doubles || u.held != nil && u.isTrusted
	u.isSuspected, u.held, u.heldUntil, u.heldIsCopy = true, &r, r.at, isCopy
	switch {
	case u.isTrusted:
	case u.trial == nil:
		u.heldUntil += copyTime
	default:
		u.heldUntil += copyTime / 2
	}
	if isCopy {
		u.heldUntil = max(u.heldUntil, u.bus.left+u.bus.nextAnswerIn(r.frame[0]))
	}
}

// listen is Wire.Listen. Only a HeardAnswer or a HeardUnsure ends the request under way.
func (u *unnumbered) listen(now time.Duration) (heard []Heard, wake time.Duration) {
	if r := u.held; r != nil && now >= u.heldUntil {
		if u.held = nil; u.heldIsCopy {
			u.due = max(u.due-1, 0)
		}
		u.bus.takeAnswer(r.at, r.frame)
	}
	heard, wake = u.bus.Listen(now)
	for i := range heard {
		if h := &heard[i]; h.Kind == HeardAnswer && !u.trusts(now) {
			h.Kind, h.Why = HeardUnsure, fmt.Sprintf("has the unknown transaction ID %04x, and may be meant for another client; keep polling until the agent detects that the server does not echo IDs", u.number)
		}
	}
	if u.held != nil {
		wake = min(wake, u.heldUntil)
	}
	return heard, wake
}

// trusts takes one more request that has had a single answer, with another number. It reports whether that is the
// server's habit: two in a row have had the same number, or no request's own number has come for the late limit.
func (u *unnumbered) trusts(now time.Duration) bool {
	if u.trial == nil {
		u.trial = &received{at: now}
	} else if u.number == u.trial.number || now >= u.trial.at+u.bus.config.LateLimit() {
		u.isTrusted = true
	}
	u.trial.number = u.number
	return u.isTrusted
}
