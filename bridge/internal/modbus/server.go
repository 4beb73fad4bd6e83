package modbus

import (
	"bytes"
	"fmt"
	"math/bits"
	"slices"
	"time"
)

// maxTransactions is how many requests are remembered. An answer to an older one is noise.
const maxTransactions = 64

const whyUnsure = "may be a late response to an earlier read; check why the server leaves requests unanswered"

// numbering says what a server does with the transaction number of a request.
type numbering uint8

const (
	numberingUnknown numbering = iota // no answer has had it so far
	numberingEchoed                   // as the standard says
	numberingSwapped                  // its two bytes change places
)

// ServerWire is the Wire to a Modbus TCP server. It gives each request a transaction number. Once the server
// has repeated one, only the answer with the request's number counts. Of the server's bytes it keeps less than
// one frame.
type ServerWire struct {
	ConnectPause time.Duration // from Reopen to the first request

	config       *Config
	number       uint16         // of the latest request
	sent         []*transaction // oldest first
	current      *transaction   // under way; nil: none
	nextAt       time.Duration  // the end of the last request, and Config.Pause
	responseTime [256]time.Duration
	numbering    numbering
	unnumbered   unnumbered // in use while numbering is notSeen
	connection   connection
	heard        []Heard

	partial []byte // the begin of a frame
	// isOutOfSync: bytes came that are no frame, such as a gateway's heartbeat. Any bytes may look like a
	// header then, so only one that belongs to a request counts.
	isOutOfSync bool
}

// NewServerWire returns a wire that follows config, and numbers its requests from after number.
func NewServerWire(config *Config, number uint16) *ServerWire {
	return &ServerWire{config: config, number: number, unnumbered: unnumbered{bus: rtu{config: config}}}
}

// transaction is a request that was sent to a server.
type transaction struct {
	number     uint16
	request    []byte
	sentAt     time.Duration
	isAnswered bool
	// Before owedUntil its answer may still come with the number of a later request. Before holdUntil
	// it also holds back the reads of its unit and function.
	pendingUntil, holdUntil time.Duration
	othersMayComeFirst      bool // the answer to one of its rivals may come before its own
	isCausedByClose         bool // it is owed only because a connection has ended, so the server was never slow
	followsPause            bool // its doubt has outlasted a long pause, in which only a buffer keeps a response
	isOnlyBuffered          bool // its doubt stems from one overdue request, so no response is on its way
	knownSize               int  // of the values that it has got from an equal read; 0: none
	lag                     lag
}

// isAnsweredBy checks function and unit too, because simple gateways give the latest number to whatever
// their bus sends next.
func (t *transaction) isAnsweredBy(response []byte) bool {
	if response[0] == t.request[0] || isWildcardUnit(t.request[0]) {
		return hasFunctionOf(t.request, response)
	}
	return matchOf(t.request, response) == exactMatch
}

// NeedsRedial reports whether the connection is of no more use. The wire sends nothing until Reopen.
func (w *ServerWire) NeedsRedial() bool { return w.connection.needsRedial }

// LacksNumbers reports whether an answer does not say which request it belongs to.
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

// nextNumber leaves out the numbers by which an answer would not show the server's numbering.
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

// find returns the request whose number an answer has; nil: there is none.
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

// handleFrame takes a whole frame, with its header.
func (w *ServerWire) handleFrame(now time.Duration, frame []byte) {
	number := uint16(word(frame, 0))
	response := Seal(slices.Clone(frame[tcpHeader:]))
	why := ""
	switch t := w.find(number); {
	case t == nil && w.numbering == numberingUnknown:
		before := w.unnumbered.held
		why = w.unnumbered.handleResponse(received{number, response, now})
		if held := w.unnumbered.held; held != nil && held != before {
			w.connection.noteResponse(now)
		}
	case t == nil && w.current != nil && w.current.isAnsweredBy(response):
		why = fmt.Sprintf("does not have the request's transaction ID %04x, although the server normally echoes IDs; disconnect the server's other clients, or restart the agent if the server was replaced", w.number)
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
	if why != "" {
		w.heard = append(w.heard, Heard{Kind: HeardMisfit, Frame: frame, Why: why})
	}
}

// pendingMatches returns the requests before t that were given up, and that an answer fits at least as well as least.
func (w *ServerWire) pendingMatches(now time.Duration, t *transaction, response []byte, minMatch match) []*transaction {
	return slices.DeleteFunc(slices.Clone(w.sent[:slices.Index(w.sent, t)]), func(old *transaction) bool {
		hasOtherSize := old.knownSize != 0 && old.knownSize != len(response) && !isException(response)
		return old.pendingUntil <= now || matchOf(old.request, response) < minMatch || hasOtherSize
	})
}

// confirmsAnother reports whether the answer to a write fits one that was given up better.
func (w *ServerWire) confirmsAnother(now time.Duration, t *transaction, response []byte) bool {
	isOdd := !IsRead(t.request) && matchOf(t.request, response) != exactMatch
	return isOdd && (len(w.pendingMatches(now, t, response, exactMatch)) > 0 || w.mayBeBuffered(now, t, response))
}

// handleResponse takes an answer that has the number of t.
func (w *ServerWire) handleResponse(now time.Duration, t *transaction, response []byte) {
	h := Heard{Kind: HeardAnswer, Frame: response, Took: now - t.sentAt}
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
		for _, old := range w.sent[:slices.Index(w.sent, t)] { // the unit has skipped its earlier reads
			if provesSkip && old.request[0] == t.request[0] && IsRead(old.request) {
				old.pendingUntil = 0
			}
		}
	case isException(response) && response[2] >= acknowledge: // it is no value, and the unit may still be at work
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

// resolveAmbiguous is for a read whose answer may be that of a rival. It reports whether the answer is right in either case.
//
// The read's own answer may still follow, so it becomes the rival of the next one. Of several rivals only that one
// stays, and the next such reads wait for the others: a moment for each if the answer has come in the usual time,
// else at least for the timeout. A close does not indicate a slow server, so after one that moment ends the doubt.
// Any other doubt ends as type lag describes.
//
// A gateway may also keep the other responses in a buffer, where no wait removes them. So several rivals end the
// connection too. They are no rivals after the wait, so each unanswered request causes that at most once.
func (w *ServerWire) resolveAmbiguous(now time.Duration, t *transaction, earlier []*transaction, response []byte) (isValid bool) {
	earlier = append(w.overdueMatches(now, t, response), earlier...)
	usual := w.promptLimit(t)
	isPrompt := now <= t.sentAt+usual
	t.isCausedByClose = !slices.ContainsFunc(earlier, func(old *transaction) bool { return !old.isCausedByClose })
	if len(earlier) > 1 && !t.isCausedByClose {
		w.connection.needsRedial = true
	}
	// A slow answer after the wait may mean that the gateway has stalled again before it caught up.
	isStillBehind := earlier[0].othersMayComeFirst && !isPrompt && !t.isCausedByClose
	t.othersMayComeFirst = len(earlier) > 1 || isStillBehind
	if t.othersMayComeFirst || (t.isCausedByClose && isPrompt) {
		timeout := w.config.AnswerTimeout()
		caughtUp := now + min(usual*time.Duration(len(earlier)), timeout)
		if isPrompt {
			t.holdUntil = min(t.sentAt+timeout, caughtUp)
		} else { // a stall may end just before the timeout
			t.holdUntil = max(t.sentAt+timeout, caughtUp)
		}
	}
	if isStillBehind { // nobody knows how many answers follow, so none of them ends the wait
		earlier[0].holdUntil = t.holdUntil
	}
	// After a long pause, even the response to an equal read is too old.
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

// deliver gives an answer the unit of its request, and passes it to the Bus.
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
		if h.Kind == HeardAnswer || h.Kind == HeardUnsure {
			w.current.isAnswered = h.Kind == HeardAnswer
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
	if w.current == nil { // the device has got another address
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

// Reopen implements Wire. A request stays under way only if its answer has come and is held.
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

// SettledAt implements Wire. A response that can only be in a buffer does not count, because no wait removes it.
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

// readsOvertakeAt is like SettledAt, but counts buffered responses too: a read with two rivals costs a connection.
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

// frameSize returns the size of the frame that p begins with; sizeUnknown: there is none. Many servers write
// a wrong length into the header, so that counts only if no request tells the size.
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

// agreedSize returns the size, without a CRC, of the answer that p begins with, if that is an exception to the
// request or has its usual byte count. Otherwise it returns 0.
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

// isCutShort reports whether the frame that p begins with lacks its last bytes, so that the next frame would
// complete it. That one then begins within its size, and ends with p.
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

// dropPartialFrame drops the begin of a frame whose request is given up. Its rest may still come, or never.
func (w *ServerWire) dropPartialFrame() {
	if len(w.partial) > tcpHeader {
		w.heard = append(w.heard, Heard{Kind: HeardMisfit, Frame: w.partial, Why: "is incomplete; check the server's firmware, or the gateway's line settings"})
	}
	w.isOutOfSync = w.isOutOfSync || len(w.partial) > 0
	w.partial = nil
}
