package modbus

import (
	"bytes"
	"fmt"
	"slices"
	"time"
)

const (
	// duplicateWindow is how long after a response a server may send a duplicate of it.
	duplicateWindow = 500 * time.Millisecond
	// distrustTime is how long all unnumbered responses are rejected after an unsolicited one.
	distrustTime = 5 * time.Minute
)

// received is a response from a server, converted to an RTU frame.
type received struct {
	number uint16
	frame  []byte
	at     time.Duration
}

func (r received) equals(other received) bool {
	return r.number == other.number && bytes.Equal(r.frame, other.frame)
}

// unnumbered handles the responses of a server that has never echoed a transaction number. It first makes sure that
// a response is neither a duplicate nor meant for another client. Then it matches the response to a request in the
// same way as on a serial bus.
type unnumbered struct {
	bus    rtu
	number uint16 // transaction number of the latest response

	isSuspected bool // a response with an unknown transaction number has matched a request
	// trial holds the transaction number of the last response that updateTrust examined, and the time of the first.
	// It is nil before the first, and after an unsolicited response.
	trial     *received
	isTrusted bool

	outstanding   int           // number of responses that may still arrive
	distrustUntil time.Duration // unnumbered responses are rejected until this time; see distrustTime

	recent          []received    // responses within the last duplicateWindow; the latest may be older
	sendsDuplicates bool          // the server has sent a response twice
	duplicateUntil  time.Duration // a duplicate of the latest response may arrive until this time

	// held is a response that is assigned to the request in flight at heldUntil, unless another response arrives
	// first.
	held               *received
	heldUntil          time.Duration
	heldMayBeDuplicate bool // held may be a duplicate, so it has not been subtracted from outstanding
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

// handleResponse handles a response with an unknown transaction number. If it rejects the response for the request
// in flight, it returns the reason. It returns zero if the response may still be accepted, or is known not to belong
// to that request.
func (u *unnumbered) handleResponse(r received) Rejection {
	now := r.at
	request := u.bus.last.request
	ownMatch := u.bus.matchInFlight(r.frame)
	matches := ownMatch == exactMatch || (ownMatch == partialMatch && len(r.frame) == ExpectedResponseSize(request))
	late := u.bus.unanswered.candidatesFor(now, r.frame, nil, exactMatch).oldest
	if request == nil { // nothing was sent yet, so the response is for the previous process
		return Rejection{}
	}
	if !matches && late < 0 && isVendorFunction(r.frame[1]) {
		return Rejection{}
	}

	isDuplicate := u.mayBeDuplicate(r)
	if isDuplicate || matches || late >= 0 {
		u.recent = append(u.recent, r)
	}
	if isDuplicate && (!matches || u.held != nil) {
		u.dropDuplicate(r, matches, late >= 0)
		return Rejection{}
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
		return Rejection{
			Cause: "has an unknown transaction ID, and the server also sends unsolicited responses",
			Next:  "disconnect the server's other clients",
		}
	case matches:
		u.hold(r, isDuplicate)
	case late >= 0:
		u.isSuspected = true
		u.bus.handleLate(now, late, r.frame)
	case u.bus.inFlight:
		return describeMismatch(request, r.frame)
	}
	return Rejection{}
}

// mayBeDuplicate reports whether a response may be a duplicate of an earlier one. A duplicate arrives soon after the
// original, or else much sooner than a real response would.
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

// dropDuplicate discards a duplicate response. mayBeLate is true if it could also be an identical, late response to
// a request that was given up.
func (u *unnumbered) dropDuplicate(r received, matches, mayBeLate bool) {
	if matches && !r.equals(*u.held) { // either of the two could be the real response, so both are dropped
		u.held = nil
	}
	if u.sendsDuplicates {
		u.duplicateUntil = 0
	}
	u.sendsDuplicates = u.sendsDuplicates || !mayBeLate
}

// hold delays a response for as long as a better one may follow. That can be the real response after a duplicate, or
// a response with the request's transaction number.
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

// listen works like Wire.Listen. Of the results, only HeardResponse and HeardUnsure end the request in flight.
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
		if h := &heard[i]; h.Kind == HeardResponse && !u.updateTrust(now) {
			h.Kind = HeardUnsure
			h.Why = Rejection{
				Cause: fmt.Sprintf("has the unknown transaction ID %04x, and may be meant for another client", u.number),
				Next:  "keep polling until the agent detects that the server does not echo IDs",
			}
		}
	}
	if u.held != nil {
		wake = min(wake, u.heldUntil)
	}
	return heard, wake
}

// updateTrust records that a request got exactly one response, with an unknown transaction number. It reports
// whether that is the server's normal behaviour. This is assumed once two consecutive responses have had the same
// number, or once the server has echoed no number for Config.LateLimit.
func (u *unnumbered) updateTrust(now time.Duration) bool {
	if u.trial == nil {
		u.trial = &received{at: now}
	} else if u.number == u.trial.number || now >= u.trial.at+u.bus.config.LateLimit() {
		u.isTrusted = true
	}
	u.trial.number = u.number
	return u.isTrusted
}
