package modbus

import (
	"bytes"
	"fmt"
	"slices"
	"time"
)

const (
	// duplicateWindow is how long after an answer a server may send it again.
	duplicateWindow = 500 * time.Millisecond
	// distrustTime is for how long no answer without a number counts after one that nobody has asked for.
	distrustTime = 5 * time.Minute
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

	outstanding   int           // how many answers may still come
	distrustUntil time.Duration // see othersMemory

	recent          []received    // of the last copyTime, and the latest
	sendsDuplicates bool          // the server has sent an answer twice
	duplicateUntil  time.Duration // the copy of the latest answer may come until then

	held               *received // it answers the request under way, unless another answer comes before heldUntil
	heldUntil          time.Duration
	heldMayBeDuplicate bool // it may be one, so due still counts it
}

func (u *unnumbered) freeAt(now time.Duration, request []byte) time.Duration {
	at := u.bus.FreeAt(now, request)
	if u.sendsDuplicates {
		return max(at, u.duplicateUntil)
	}
	return at
}

func (u *unnumbered) begin(now time.Duration, request []byte) {
	u.outstanding = min(u.outstanding, u.bus.unanswered.count(now)) + 1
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

// handleResponse takes an answer. It returns why that does not count for the request under way; "": it may, or it is known
// to be another's.
func (u *unnumbered) handleResponse(r received) (why string) {
	now := r.at
	request := u.bus.last.request
	ownMatch := u.bus.matchInFlight(r.frame)
	matches := ownMatch == exactMatch || (ownMatch == partialMatch && len(r.frame) == ExpectedResponseSize(request))
	late := u.bus.unanswered.candidatesFor(now, r.frame, nil, exactMatch).oldest
	if request == nil { // the response is for the previous process
		return ""
	}
	if !matches && late < 0 && isVendorFunction(r.frame[1]) {
		return ""
	}
	isDuplicate := u.mayBeDuplicate(r)
	if isDuplicate || matches || late >= 0 {
		u.recent = append(u.recent, r)
	}
	if isDuplicate && (!matches || u.held != nil) {
		u.dropDuplicate(r, matches, late >= 0)
		return ""
	}
	u.number = r.number
	u.duplicateUntil = now + duplicateWindow
	if !isDuplicate {
		u.outstanding--
		if u.outstanding < 0 {
			u.outstanding = 0
			u.distrustUntil = now + distrustTime
			u.trial = nil
		}
	}
	switch {
	case now < u.distrustUntil:
		u.held = nil
		return "has an unknown transaction ID, and the server also sends unsolicited responses; disconnect the server's other clients"
	case matches:
		u.hold(r, isDuplicate)
	case late >= 0:
		u.isSuspected = true
		u.bus.handleLate(now, late, r.frame)
	case u.bus.inFlight:
		return describeMismatch(request, r.frame)
	}
	return ""
}

// mayBeDuplicate reports whether an answer may be the copy of an earlier one. A copy comes soon after its
// original, or else much sooner than an answer would.
func (u *unnumbered) mayBeDuplicate(r received) bool {
	isEarly := !u.bus.inFlight || r.at < u.bus.transmittedAt+u.bus.nextResponseWithin(r.frame[0])/4
	for len(u.recent) > 0 {
		isInWindow := r.at < u.recent[0].at+duplicateWindow
		keepsLatest := len(u.recent) == 1 && isEarly
		if len(u.recent) <= maxTransactions && (isInWindow || keepsLatest) {
			break
		}
		u.recent = u.recent[1:]
	}
	return slices.ContainsFunc(u.recent, r.equals)
}

// dropDuplicate drops a copy. mayBeLate: it may also be the equal answer to a request that was given up.
func (u *unnumbered) dropDuplicate(r received, matches, mayBeLate bool) {
	if matches && !r.equals(*u.held) { // either of the two can be the answer
		u.held = nil
	}
	if u.sendsDuplicates {
		u.duplicateUntil = 0
	}
	u.sendsDuplicates = u.sendsDuplicates || !mayBeLate
}

// hold keeps an answer for as long as a better one may follow: the true one after a copy, or one with the
// request's number.
func (u *unnumbered) hold(r received, isDuplicate bool) {
	u.sendsDuplicates = u.sendsDuplicates || (u.held != nil && u.isTrusted)
	u.isSuspected = true
	u.held = &r
	u.heldUntil = r.at
	u.heldMayBeDuplicate = isDuplicate
	switch {
	case u.isTrusted:
	case u.trial == nil:
		u.heldUntil += duplicateWindow
	default:
		u.heldUntil += duplicateWindow / 2
	}
	if isDuplicate {
		u.heldUntil = max(u.heldUntil, u.bus.transmittedAt+u.bus.nextResponseWithin(r.frame[0]))
	}
}

// listen is Wire.Listen. Only a HeardAnswer or a HeardUnsure ends the request under way.
func (u *unnumbered) listen(now time.Duration) (heard []Heard, wake time.Duration) {
	if r := u.held; r != nil && now >= u.heldUntil {
		u.held = nil
		if u.heldMayBeDuplicate {
			u.outstanding = max(u.outstanding-1, 0)
		}
		u.bus.handleResponse(r.at, r.frame)
	}
	heard, wake = u.bus.Listen(now)
	for i := range heard {
		if h := &heard[i]; h.Kind == HeardAnswer && !u.updateTrust(now) {
			h.Kind = HeardUnsure
			h.Why = fmt.Sprintf("has the unknown transaction ID %04x, and may be meant for another client; keep polling until the agent detects that the server does not echo IDs", u.number)
		}
	}
	if u.held != nil {
		wake = min(wake, u.heldUntil)
	}
	return heard, wake
}

// updateTrust takes one more request that has had a single answer, with another number. It reports whether that is the
// server's habit: two in a row have had the same number, or no request's own number has come for the late limit.
func (u *unnumbered) updateTrust(now time.Duration) bool {
	if u.trial == nil {
		u.trial = &received{at: now}
	} else if u.number == u.trial.number || now >= u.trial.at+u.bus.config.LateLimit() {
		u.isTrusted = true
	}
	u.trial.number = u.number
	return u.isTrusted
}
