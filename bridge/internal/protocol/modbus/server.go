package modbus

import (
	"bytes"
	"fmt"
	"math/bits"
	"slices"
	"time"
)

// maxTransactions is the number of sent requests that the wire remembers. A response to an older request is not
// recognised.
const maxTransactions = 64

var whyUnsure = Rejection{
	Cause: "may be a late response to an earlier read",
	Next:  "check why the server leaves requests unanswered",
}

// numbering says what a server does with the transaction number of a request.
type numbering uint8

const (
	numberingUnknown numbering = iota // no response has had its request's number yet
	numberingEchoed                   // the server echoes the number, as the standard requires
	numberingSwapped                  // the server echoes the number with its two bytes swapped
)

// ServerWire is the Wire for a Modbus TCP server. It gives each request a transaction number. Once the server has
// echoed a number, a response is accepted only if it has the number of its request. The wire buffers less than one
// frame of the server's bytes.
type ServerWire struct {
	ConnectPause time.Duration // delay between Reopen and the first request

	config       *Config
	number       uint16         // transaction number of the latest request
	sent         []*transaction // recently sent requests, oldest first
	current      *transaction   // the request in flight, or nil
	nextAt       time.Duration  // when the last request ended, plus Config.Pause
	responseTime [256]time.Duration
	numbering    numbering
	unnumbered   unnumbered // used only while numbering is numberingUnknown
	connection   connection
	heard        []Heard

	partial []byte // the received part of an incomplete frame
	// isOutOfSync is true after bytes that are not a frame, such as a gateway's heartbeat. Arbitrary bytes can then
	// look like a header, so only a header that belongs to a known request is trusted.
	isOutOfSync bool
}

// NewServerWire returns a wire that reads its settings from config. Its transaction numbers start after number.
func NewServerWire(config *Config, number uint16) *ServerWire {
	return &ServerWire{config: config, number: number, unnumbered: unnumbered{bus: rtu{config: config}}}
}

// transaction is a request that was sent to a server.
type transaction struct {
	number     uint16
	request    []byte
	sentAt     time.Duration
	isAnswered bool
	// The request is pending until pendingUntil: its response may still arrive, labelled with the number of a later
	// request. Until holdUntil, it also delays requests with the same unit and function.
	pendingUntil, holdUntil time.Duration
	// othersMayComeFirst is true if responses to even earlier requests may arrive before the response to this one.
	othersMayComeFirst bool
	// isCausedByClose is true if the request is pending only because a connection closed. The server was then never
	// slow.
	isCausedByClose bool
	// followsPause is true if the ambiguity has lasted through a long pause in polling. A response survives such a
	// pause only in a gateway's buffer.
	followsPause bool
	// isOnlyBuffered is true if the request is pending only because of a single overdue request. The missing
	// response can then be in a gateway's buffer, but is not in transit.
	isOnlyBuffered bool
	// knownSize is the size of the response that this read got while an identical read was pending, or 0.
	knownSize int
	lag       lag
}

// isAnsweredBy reports whether a response with t's transaction number really matches t. It checks the function and
// the unit, because simple gateways put the latest number on whatever their bus sends next.
func (t *transaction) isAnsweredBy(response []byte) bool {
	if response[0] == t.request[0] || isWildcardUnit(t.request[0]) {
		return hasFunctionOf(t.request, response)
	}
	return matchOf(t.request, response) == exactMatch
}

// NeedsRedial reports whether the connection must be replaced. If so, the wire sends nothing until Reopen.
func (w *ServerWire) NeedsRedial() bool { return w.connection.needsRedial }

// LacksNumbers reports whether the server seems not to echo transaction numbers.
func (w *ServerWire) LacksNumbers() bool {
	return w.numbering == numberingUnknown && w.unnumbered.isSuspected
}

// FreeAt implements Wire.
func (w *ServerWire) FreeAt(now time.Duration, request []byte) time.Duration {
	at := max(w.nextAt, w.connection.openedAt+w.ConnectPause, w.connection.freeAt(request))
	if w.LacksNumbers() {
		return max(at, w.unnumbered.freeAt(now, request))
	}
	for _, t := range w.sent {
		if t.request[1] == request[1] && mayRespondAs(t.request[0], request[0]) {
			at = max(at, t.holdUntil)
		}
	}
	return at
}

// nextNumber returns the next transaction number. It skips numbers that would not reveal how the server treats them:
// those with two equal bytes, and the number of the last unnumbered response.
func (w *ServerWire) nextNumber() uint16 {
	n := w.number + 1
	for n == bits.ReverseBytes16(n) || n == w.unnumbered.number {
		n++
	}
	return n
}

// Encode implements Wire.
func (w *ServerWire) Encode(request []byte) []byte { return TCP(w.nextNumber(), request) }

// Begin implements Wire.
func (w *ServerWire) Begin(now time.Duration, request []byte) {
	w.number = w.nextNumber()
	w.current = &transaction{number: w.number, request: request, sentAt: now, lag: lag{since: now}}
	w.sent = append(w.sent, w.current)
	if len(w.sent) > maxTransactions {
		w.sent = slices.Delete(w.sent, 0, 1)
	}
	w.connection.noteRequest(now)
	if w.numbering == numberingUnknown {
		w.unnumbered.begin(now, request)
	}
}

// find returns the sent request that has the transaction number of a response, or nil.
func (w *ServerWire) find(number uint16) *transaction {
	maySwap := w.numbering == numberingSwapped || (w.numbering == numberingUnknown && !w.unnumbered.isSuspected)
	for _, t := range slices.Backward(w.sent) {
		isEchoed := t.number == number && w.numbering != numberingSwapped
		isSwapped := t.number == bits.ReverseBytes16(number) && maySwap
		if isEchoed || isSwapped {
			return t
		}
	}
	return nil
}

// handleFrame handles a complete frame, including its TCP header.
func (w *ServerWire) handleFrame(now time.Duration, frame []byte) {
	number := uint16(word(frame, 0))
	response := Seal(slices.Clone(frame[tcpHeader:]))
	var why Rejection
	switch t := w.find(number); {
	case t == nil && w.numbering == numberingUnknown:
		before := w.unnumbered.held
		why = w.unnumbered.handleResponse(received{number, response, now})
		if held := w.unnumbered.held; held != nil && held != before {
			w.connection.noteResponse(now)
		}
	case t == nil && w.current != nil && w.current.isAnsweredBy(response):
		why = Rejection{
			Cause: fmt.Sprintf("does not have the request's transaction ID %04x, although the server normally echoes IDs", w.number),
			Next:  "disconnect the server's other clients, or restart the agent if the server was replaced",
		}
	case t == nil, t.isAnswered:
		w.heard = append(w.heard, Heard{Kind: HeardNoise, Frame: frame})
	case !t.isAnsweredBy(response) || w.confirmsAnother(now, t, response):
		why = describeMismatch(t.request, response)
		w.checkMisfit(now, t, response)
	default:
		w.numbering = numberingEchoed
		if number != t.number {
			w.numbering = numberingSwapped
		}
		w.unnumbered.held = nil
		w.unnumbered.bus.tentative = nil
		w.handleResponse(now, t, response)
	}

	if !why.IsZero() {
		w.heard = append(w.heard, Heard{Kind: HeardMisfit, Frame: frame, Why: why})
	}
}

// pendingMatches returns the requests before t that are still pending, and that the response matches at least as
// well as minMatch.
func (w *ServerWire) pendingMatches(now time.Duration, t *transaction, response []byte, minMatch match) []*transaction {
	return slices.DeleteFunc(slices.Clone(w.sent[:slices.Index(w.sent, t)]), func(old *transaction) bool {
		hasOtherSize := old.knownSize != 0 && old.knownSize != len(response) && !isException(response)
		return old.pendingUntil <= now || matchOf(old.request, response) < minMatch || hasOtherSize
	})
}

// confirmsAnother reports whether the response to the write t is a better match for an earlier, unanswered write.
func (w *ServerWire) confirmsAnother(now time.Duration, t *transaction, response []byte) bool {
	isOdd := !IsRead(t.request) && matchOf(t.request, response) != exactMatch
	return isOdd && (len(w.pendingMatches(now, t, response, exactMatch)) > 0 || w.mayBeBuffered(now, t, response))
}

// handleResponse handles a response that has the transaction number of t.
func (w *ServerWire) handleResponse(now time.Duration, t *transaction, response []byte) {
	h := Heard{Kind: HeardResponse, Frame: response, Took: now - t.sentAt}
	if t != w.current {
		h.Kind = HeardLate
	}

	switch earlier := w.pendingMatches(now, t, response, partialMatch); {
	case len(earlier) == 0 && IsRead(t.request) && w.mayBeBuffered(now, t, response):
		if t != w.current {
			w.overdueMatches(now, t, response)[0].pendingUntil = 0
		} else if !w.resolveAmbiguous(now, t, nil, response) {
			h.Kind = HeardUnsure
			h.Why = whyUnsure
		}
	case len(earlier) == 0, !IsRead(t.request):
		t.isAnswered = true
		t.pendingUntil = 0
		t.holdUntil = 0
		provesSkip := len(earlier) == 0 && !isException(response)
		for _, old := range w.sent[:slices.Index(w.sent, t)] { // the unit has skipped any earlier reads that are still pending
			if provesSkip && old.request[0] == t.request[0] && IsRead(old.request) {
				old.pendingUntil = 0
			}
		}
	case isException(response) && response[2] >= acknowledge: // such an exception carries no value, and the real response may still follow
		t.pendingUntil = t.sentAt + w.config.LateLimit()
	case t != w.current:
		earlier[0].pendingUntil = 0
	case !w.resolveAmbiguous(now, t, earlier, response):
		h.Kind = HeardUnsure
		h.Why = whyUnsure
	case !isException(response):
		t.knownSize = len(response)
	}

	w.responseTime[t.request[0]] = decayingMax(w.responseTime[t.request[0]], h.Took)
	w.connection.noteResponse(now)
	w.deliver(now, t, h)
}

// resolveAmbiguous handles a response to the read t that may instead belong to one of the earlier, unanswered
// requests. It reports whether the response is valid for t in either case.
//
// The real response to t may still follow, so t becomes pending in place of the earlier requests. If there are
// several of those, further reads wait for their responses. If this response was prompt, the wait is short: one
// promptLimit for each earlier request. Otherwise it lasts at least until t's timeout.
//
// A closed connection does not indicate a slow server. So if a close caused the ambiguity, the short wait ends it.
// Any other ambiguity ends as described for the type lag.
//
// A gateway may also keep the other responses in a buffer, which waiting does not empty. Several earlier requests
// therefore also cause a reconnect. They are no longer pending after the wait, so each unanswered request causes at
// most one reconnect.
func (w *ServerWire) resolveAmbiguous(now time.Duration, t *transaction, earlier []*transaction, response []byte) (isValid bool) {
	earlier = append(w.overdueMatches(now, t, response), earlier...)
	usual := w.promptLimit(t)
	isPrompt := now <= t.sentAt+usual
	t.isCausedByClose = !slices.ContainsFunc(earlier, func(old *transaction) bool { return !old.isCausedByClose })
	if len(earlier) > 1 && !t.isCausedByClose {
		w.connection.needsRedial = true
	}

	// A slow response after the wait may mean that the gateway stalled again before it caught up.
	isStillBehind := earlier[0].othersMayComeFirst && !isPrompt && !t.isCausedByClose
	t.othersMayComeFirst = len(earlier) > 1 || isStillBehind
	if t.othersMayComeFirst || (t.isCausedByClose && isPrompt) {
		timeout := w.config.ResponseTimeout()
		caughtUp := now + min(usual*time.Duration(len(earlier)), timeout)
		if isPrompt {
			t.holdUntil = min(t.sentAt+timeout, caughtUp)
		} else { // a stall may end just before the timeout
			t.holdUntil = max(t.sentAt+timeout, caughtUp)
		}
	}
	if isStillBehind { // the number of responses to come is unknown, so none of them ends the wait
		earlier[0].holdUntil = t.holdUntil
	}

	// After a long pause, even the response to an identical read is too old.
	isAfterPause := w.isAfterPause(t, earlier)
	t.followsPause = isAfterPause || earlier[0].followsPause
	t.isOnlyBuffered = len(earlier) == 1 && (earlier[0].pendingUntil <= now || earlier[0].isOnlyBuffered)
	isTooOld := isAfterPause || (len(earlier) == 1 && w.mayBeOnePollOld(now, t, earlier[0]))
	isValid = !isTooOld
	for _, old := range earlier {
		old.pendingUntil = min(old.pendingUntil, t.holdUntil)
		mayBeEvenOlder := old.othersMayComeFirst && !isPrompt
		isValid = isValid && bytes.Equal(old.request, t.request) && !mayBeEvenOlder
	}

	earlier[0].pendingUntil = 0
	isPromptAfterClose := isPrompt && t.isCausedByClose
	isSettled := isValid && isPromptAfterClose && !t.othersMayComeFirst
	if !isSettled {
		t.pendingUntil = t.sentAt + w.config.LateLimit()
	}
	if !t.othersMayComeFirst && !t.isCausedByClose {
		w.trackLag(now, t, earlier[0], response)
	}
	return isValid
}

// promptLimit returns the time within which a response to t counts as prompt.
func (w *ServerWire) promptLimit(t *transaction) time.Duration {
	return max(2*w.responseTime[t.request[0]], settleTime)
}

// deliver passes a response to the Bus. Unless the response is ambiguous, it first replaces the response's unit with
// that of the request.
func (w *ServerWire) deliver(now time.Duration, t *transaction, h Heard) {
	h.Frame = h.Frame[:len(h.Frame)-crcSize]
	if h.Kind != HeardUnsure {
		h.Frame = Seal(append([]byte{t.request[0]}, h.Frame[1:]...))
	}
	w.heard = append(w.heard, h)
	if t == w.current {
		w.current = nil
		w.nextAt = now + w.config.Pause
	}
}

// Listen implements Wire.
func (w *ServerWire) Listen(now time.Duration) (heard []Heard, wake time.Duration) {
	wake = Never
	if w.numbering == numberingUnknown {
		heard, wake = w.unnumbered.listen(now)
	}
	for _, h := range heard {
		if h.Kind == HeardResponse || h.Kind == HeardUnsure {
			w.current.isAnswered = h.Kind == HeardResponse
			w.deliver(now, w.current, h)
		} else {
			w.heard = append(w.heard, h)
		}
	}
	heard = w.heard
	w.heard = nil
	return heard, wake
}

// GiveUp implements Wire.
func (w *ServerWire) GiveUp(now time.Duration) Outcome {
	if w.current == nil { // the device's address has changed, so a different Wire sent the request
		return TimedOut
	}
	w.current.pendingUntil = w.current.sentAt + w.config.LateLimit()
	w.current = nil
	w.nextAt = now + w.config.Pause
	w.dropPartialFrame()
	w.connection.noteMiss(now)
	if w.numbering == numberingUnknown {
		w.unnumbered.giveUp(now)
		w.connection.needsRedial = w.connection.needsRedial || w.LacksNumbers()
	}
	return TimedOut
}

// Reopen implements Wire. A request stays in flight only if its response has already arrived and is being held.
func (w *ServerWire) Reopen(now time.Duration) {
	byServer := !w.connection.needsRedial
	if w.current != nil && w.BusyUntil() <= now {
		w.current.isCausedByClose = true
		w.GiveUp(now)
		w.heard = append(w.heard, Heard{Kind: HeardClose})
	}
	w.connection.reopen(now, byServer)
	w.partial = nil
	w.isOutOfSync = false
}

// BusyUntil implements Wire.
func (w *ServerWire) BusyUntil() time.Duration { return w.unnumbered.busyUntil() }

// Delay implements Wire.
func (w *ServerWire) Delay(now time.Duration) { w.unnumbered.bus.Delay(now) }

// SettledAt implements Wire. It ignores responses that can only be in a gateway's buffer, because waiting does not
// remove them.
func (w *ServerWire) SettledAt() (at time.Duration) {
	if w.LacksNumbers() {
		return w.unnumbered.bus.SettledAt()
	}
	for _, t := range w.sent {
		if !t.isOnlyBuffered {
			at = max(at, t.pendingUntil)
		}
	}
	return at
}

// readsOvertakeAt returns the time from which a read may overtake the request in flight. Unlike SettledAt, it
// includes buffered responses, because a read that follows two pending requests causes a reconnect.
func (w *ServerWire) readsOvertakeAt() time.Duration {
	at := w.SettledAt()
	for _, t := range w.sent {
		if t.isOnlyBuffered {
			at = max(at, t.pendingUntil)
		}
	}
	return at
}

// Receive implements Wire.
func (w *ServerWire) Receive(now time.Duration, p []byte) {
	var noise []byte
	for p = append(w.partial, p...); len(p) >= tcpHeader; {
		size := w.frameSize(p)
		if size == sizeIncomplete || size > len(p) {
			break
		}
		if size == sizeUnknown || isCutShort(p, size) {
			noise = append(noise, p[0])
			p = p[1:]
			w.isOutOfSync = true
			continue
		}

		w.handleFrame(now, p[:size])
		p = p[size:]
		w.isOutOfSync = false
	}

	w.partial = slices.Clone(p)
	if len(noise) > 0 {
		w.heard = append(w.heard, Heard{Kind: HeardNoise, Frame: noise})
	}
}

// frameSize returns the size of the frame at the start of p, or sizeUnknown if there is no frame. Many servers put a
// wrong length into the header, so that length is used only if no request determines the size.
func (w *ServerWire) frameSize(p []byte) int {
	if word(p, 2) != 0 {
		return sizeUnknown
	}
	if len(p) <= tcpHeader+2 && len(p) != tcpHeader+word(p, 4) {
		return sizeIncomplete
	}

	_, _, _, err := ParseTCP(p)
	own := w.find(uint16(word(p, 0)))
	acceptsUnknownNumber := !w.isOutOfSync || w.numbering == numberingUnknown
	mayBeAny := own == nil && err == nil && acceptsUnknownNumber
	for _, t := range w.sent {
		if t == own || (mayBeAny && mayRespondAs(t.request[0], p[tcpHeader])) {
			if size := agreedSize(t.request, p[tcpHeader:]); size > 0 {
				return tcpHeader + size
			}
		}
	}

	if err != nil || (w.isOutOfSync && own == nil) {
		return sizeUnknown
	}
	return tcpHeader + word(p, 4)
}

// agreedSize returns the size, without a CRC, of the response at the start of p. It returns 0 unless the response is
// an exception to the request, or has the size that the request implies.
func agreedSize(request, p []byte) int {
	switch {
	case len(p) < 2 || !hasFunctionOf(request, p):
	case p[1] != request[1]:
		return 3
	case ExpectedResponseSize(request) == maxFrame:
	case p[1] > 4 && p[1] != 23, len(p) > 2 && int(p[2]) == byteCount(request):
		return ExpectedResponseSize(request) - crcSize
	}
	return 0
}

// isCutShort reports whether the frame at the start of p is truncated, so that the next frame would supply its
// missing bytes. That is assumed if another frame starts within the first size bytes, and ends exactly at the end of
// p.
func isCutShort(p []byte, size int) bool {
	if _, _, next, _ := ParseTCP(p[size:]); next > 0 || size == len(p) {
		return false
	}
	for at := tcpHeader; at < size; at++ {
		if _, _, next, _ := ParseTCP(p[at:]); at+next == len(p) {
			return true
		}
	}
	return false
}

// dropPartialFrame discards an incomplete frame when its request is given up. The rest of the frame may or may not
// arrive later.
func (w *ServerWire) dropPartialFrame() {
	if len(w.partial) > tcpHeader {
		why := Rejection{Cause: "is incomplete", Next: "check the server's firmware, or the gateway's line settings"}
		w.heard = append(w.heard, Heard{Kind: HeardMisfit, Frame: w.partial, Why: why})
	}
	w.isOutOfSync = w.isOutOfSync || len(w.partial) > 0
	w.partial = nil
}
