package modbus

import (
	"bytes"
	"cmp"
	"slices"
	"time"
)

// rtu is the Wire for a serial bus. RTU responses have no transaction number, so rtu remembers the requests whose
// responses may still arrive. It accepts a frame for the request in flight only if the frame cannot belong to a
// different request.
type rtu struct {
	config       *Config
	input        input
	unanswered   unansweredRequests
	heard        []Heard
	responseTime [256]time.Duration // typical response time of each unit; see decayingMax

	last          unansweredRequest // the last request that this bus sent
	inFlight      bool              // the last request is waiting for its response
	transmittedAt time.Duration     // when the port last had bytes of that request to transmit
	isEchoPending bool              // no echo of that request has been received yet
	adapterEchoes bool              // the adapter has been seen to echo requests

	lastResponse   []byte        // the last response that was accepted for one of our requests
	lastResponseAt time.Duration // when lastResponse was accepted

	// tentative is a response that also matches an overdue request. It is accepted for the request in flight at
	// tentativeUntil, unless a second response arrives first. In that case it belonged to the overdue request.
	tentative      []byte
	tentativeUntil time.Duration

	quietUntil       time.Duration // no request is sent before this time
	otherMasterUntil time.Duration // another master is waiting for its response until this time
	hasOtherMaster   bool          // a request from another master has been received
}

// FreeAt implements Wire.
func (r *rtu) FreeAt(now time.Duration, request []byte) time.Duration {
	return max(r.quietUntil, r.otherMasterUntil, r.unanswered.holdUntil(now, request))
}

// Encode implements Wire.
func (r *rtu) Encode(request []byte) []byte { return request }

// Begin implements Wire.
func (r *rtu) Begin(now time.Duration, request []byte) {
	r.reportNoise(r.input.consumeAll())
	r.last = unansweredRequest{request: request, sentAt: now}
	r.transmittedAt = now
	r.isEchoPending = true
	r.inFlight = !r.config.IsBroadcast(request)
	if r.inFlight {
		return
	}
	r.quietUntil = now + r.config.WireTime(len(request)) + max(settleTime, r.config.pauseBeforeRequest())
	d := r.lastAsUnanswered()
	if !IsRead(request) { // a broadcast write is normal, so it does not block other requests
		d.forgetAt = d.liveUntil
		d.liveUntil = now
	}
	r.unanswered.add(now, d)
}

// lastAsUnanswered returns the entry to record if the last request gets no response.
func (r *rtu) lastAsUnanswered() unansweredRequest { return r.withDeadlines(r.last, r.transmittedAt) }

// withDeadlines returns d with liveUntil and forgetAt set, for a request that was transmitted at transmittedAt.
func (r *rtu) withDeadlines(d unansweredRequest, transmittedAt time.Duration) unansweredRequest {
	d.liveUntil = transmittedAt + r.config.LateLimit() + r.config.WireTime(len(d.request)+ExpectedResponseSize(d.request))
	d.forgetAt = d.liveUntil + overdueRetention
	return d
}

// Receive implements Wire.
func (r *rtu) Receive(now time.Duration, p []byte) {
	r.scanInput(now) // the silence before p may have ended a frame
	r.reportNoise(r.input.add(now, p))
	if !r.inFlight {
		r.keepQuiet(now, r.config.frameEndSilence())
	}
	r.scanInput(now)
}

// keepQuiet delays the next request by d, and at least by the normal pause between frames.
func (r *rtu) keepQuiet(now, d time.Duration) {
	r.quietUntil = max(r.quietUntil, now+max(d, r.config.pauseBeforeRequest()))
}

// Listen implements Wire.
func (r *rtu) Listen(now time.Duration) (heard []Heard, wake time.Duration) {
	r.scanInput(now)
	if r.tentative != nil && now >= r.tentativeUntil {
		r.accept(now, r.tentative, r.unanswered.candidatesFor(now, r.tentative, r.last.request, partialMatch).hasLive)
	}
	if !r.inFlight && now >= r.input.lastByteAt+max(settleTime, r.config.frameEndSilence()) {
		r.reportNoise(r.input.consumeAll())
	}

	wake = Never
	if r.tentative != nil {
		wake = r.tentativeUntil
	}
	if silent := r.input.lastByteAt + r.config.frameEndSilence(); len(r.input.bytes) > 0 && silent > now {
		wake = min(wake, silent)
	} else if len(r.input.bytes) > 0 && !r.inFlight {
		wake = r.input.lastByteAt + max(settleTime, r.config.frameEndSilence())
	}

	heard = r.heard
	r.heard = nil
	return heard, wake
}

// BusyUntil implements Wire. It lets a response that has started arrive completely. The wait is limited, so that
// continuous noise cannot block the bus.
func (r *rtu) BusyUntil() time.Duration {
	switch c := r.config; {
	case r.tentative != nil:
		return r.tentativeUntil
	case len(r.input.bytes) > 0:
		return min(r.input.lastByteAt+max(settleTime, c.frameEndSilence()), r.transmittedAt+2*c.ResponseTimeout()+c.WireTime(2*maxFrame))
	}
	return 0
}

// GiveUp implements Wire.
func (r *rtu) GiveUp(now time.Duration) Outcome {
	if !r.inFlight { // the device's address has changed, so a different Wire sent the request
		return TimedOut
	}
	r.inFlight = false
	r.tentative = nil
	r.unanswered.add(now, r.lastAsUnanswered())
	r.keepQuiet(now, 0)
	rest := r.input.consumeAll()
	r.reportNoise(rest)
	if len(rest) >= minFrame {
		return Damaged
	}
	return TimedOut
}

// Delay implements Wire. It also extends the deadlines of unanswered requests, because a gateway that is not
// accepting requests does not deliver responses either.
func (r *rtu) Delay(now time.Duration) {
	r.unanswered.prolong(r.transmittedAt, now-r.transmittedAt)
	r.transmittedAt = now
}

// Reopen implements Wire. Unanswered requests are kept, because a gateway sends a response to whichever client is
// connected at the time. If the bus has another master, that master may have sent a request while the port was
// closed, so the next request waits.
func (r *rtu) Reopen(now time.Duration) {
	r.reportNoise(r.input.consumeAll())
	if r.hasOtherMaster {
		r.keepQuiet(now, r.config.LateLimit())
	}
}

// SettledAt implements Wire.
func (r *rtu) SettledAt() time.Duration { return r.unanswered.settledAt() }

func (r *rtu) reportNoise(p []byte) {
	if len(p) > 0 {
		r.heard = append(r.heard, Heard{Kind: HeardNoise, Frame: p})
	}
}

// handleEcho handles a frame that is the echo of the last request.
func (r *rtu) handleEcho(frame []byte) {
	r.isEchoPending = false
	r.adapterEchoes = true
	r.heard = append(r.heard, Heard{Kind: HeardEcho, Frame: frame})
}

// handleOtherRequest handles a request from another master. Our next request waits, so that the other master can
// receive its response first.
func (r *rtu) handleOtherRequest(now time.Duration, request []byte) {
	// A vendor-specific frame does not prove that there is another master. It is still recorded, so that a response
	// to it is not accepted for one of our requests with the same function.
	if isVendorFunction(request[1]) && !r.hasOtherMaster {
		r.heard = append(r.heard, Heard{Kind: HeardStray, Frame: request})
		r.unanswered.add(now, r.withDeadlines(unansweredRequest{request: request, sentAt: now, isFromOtherMaster: true}, now))
		return
	}

	r.heard = append(r.heard, Heard{Kind: HeardOtherRequest, Frame: request})
	r.hasOtherMaster = true

	// If both requests have the same unit and function, there is no way to know which the unit received first.
	if r.inFlight && r.unanswered.hasSameTarget(r.last.request, request) {
		r.inFlight = false
		r.tentative = nil
		r.unanswered.add(now, r.lastAsUnanswered())
		r.heard = append(r.heard, Heard{Kind: HeardDamage})
	}

	wait := r.config.ResponseTimeout()
	if r.config.IsBroadcast(request) {
		r.keepQuiet(now, settleTime)
		return
	} else if r.unanswered.otherMasterWaitsFor(now, request[0]) {
		// Wait less, or a master that polls a dead unit would occupy the whole bus.
		wait /= 4
	}
	r.otherMasterUntil = now + wait + r.config.WireTime(ExpectedResponseSize(request))
	r.unanswered.add(now, r.withDeadlines(unansweredRequest{request: request, sentAt: now, isFromOtherMaster: true}, now))
}

// matchInFlight returns how well the start of p matches the request in flight. A response with a different unit or
// address matches only if it is complete, and only if no other master has been seen.
func (r *rtu) matchInFlight(p []byte) match {
	if !r.inFlight {
		return noMatch
	}
	sent := r.last.request
	ownMatch := matchOf(sent, p)
	if ownMatch == noMatch {
		return noMatch
	}

	hasOtherUnit := p[0] != sent[0] && sent[0] != broadcast
	if !hasOtherUnit && !hasOtherAddress(sent, p) {
		return ownMatch
	}

	if size := responseSize(p); size > 0 && size <= len(p) {
		p = p[:size]
	}
	isUsual := r.unanswered.hasOddResponses[sent[0]]
	if hasOtherUnit {
		isUsual = r.unanswered.respondingUnit(sent[0]) == p[0]
	}
	isDuplicate := !isUsual && r.last.sentAt < r.lastResponseAt+duplicateWindow && bytes.Equal(p, r.lastResponse)
	differsTwice := hasOtherUnit && ownMatch != exactMatch
	if r.hasOtherMaster || differsTwice || !IsFrame(p) || isDuplicate {
		return noMatch
	}
	return ownMatch
}

// handleStray handles a response that belongs to no known request.
func (r *rtu) handleStray(response []byte) {
	h := Heard{Kind: HeardStray, Frame: response}
	if sent := r.last.request; r.inFlight && hasFunctionOf(sent, response) {
		h.Why = describeMismatch(sent, response)
		if r.hasOtherMaster && matchOf(sent, response) == exactMatch {
			r.unanswered.noteRespondingUnit(sent, response) // so that a late response from this unit can be matched later
		}
	}
	r.heard = append(r.heard, h)
}

// handleResponse determines which request a response belongs to.
func (r *rtu) handleResponse(now time.Duration, response []byte) {
	if now < r.otherMasterUntil {
		if d, ok := r.unanswered.removeForOtherMaster(now, response); ok {
			r.responseTime[response[0]] = decayingMax(r.responseTime[response[0]], now-d.sentAt)
			r.otherMasterUntil = 0
			r.heard = append(r.heard, Heard{Kind: HeardOtherResponse, Frame: response, Took: now - d.sentAt})
			return
		}
	}

	ownMatch := r.matchInFlight(response)
	c := r.unanswered.candidatesFor(now, response, r.last.request, exactMatch)
	lacksExactMatch := c.oldest < 0 && ownMatch != exactMatch
	switch {
	case r.unanswered.hasOddResponses[response[0]] || lacksExactMatch:
		c = r.unanswered.candidatesFor(now, response, r.last.request, partialMatch)
	case ownMatch == partialMatch:
		ownMatch = noMatch // the response is an exact match for an earlier, unanswered request
	}

	switch {
	case ownMatch == noMatch && c.oldest < 0:
		r.handleStray(response)
	case ownMatch == noMatch:
		d := r.handleLate(now, c.oldest, response)
		// The order of another master's request and ours is uncertain: ours may have reached the bus later.
		if !d.isFromOtherMaster {
			r.unanswered.removeSkipped(d, response)
		}
	case c.hasLiveDifferent:
		r.last.blocksAll = true
		r.handleLate(now, c.oldest, response)
	case c.hasDifferent:
		r.tentative = response
		r.tentativeUntil = now + r.nextResponseWithin(response[0])
		oldest := r.unanswered.remove(c.oldest)
		if r.config.IsBroadcast(oldest.request) { // few units respond to a broadcast, so a short wait is enough
			r.tentativeUntil = now + settleTime
		}
	case c.oldest >= 0: // the same request was sent earlier, so a second response may still arrive
		r.unanswered.remove(c.oldest)
		if !c.hasLive {
			r.unanswered.add(now, unansweredRequest{request: r.last.request, sentAt: r.last.sentAt, liveUntil: now, forgetAt: now + overdueRetention})
		}
		r.accept(now, response, c.hasLive)
	default:
		r.accept(now, response, false)
	}
}

// nextResponseWithin returns how long a unit may need, after one response, to respond to its next request.
func (r *rtu) nextResponseWithin(unit byte) time.Duration {
	return min(max(cmp.Or(2*r.responseTime[unit], r.config.ResponseTimeout()/4), settleTime), r.config.ResponseTimeout())
}

// handleLate assigns a response to the unanswered request at index i. It removes that request and returns it.
func (r *rtu) handleLate(now time.Duration, i int, response []byte) unansweredRequest {
	d := r.unanswered.remove(i)
	kind := HeardLate
	switch {
	case d.isFromOtherMaster && !r.hasOtherMaster:
		kind = HeardStray
	case d.isFromOtherMaster:
		kind = HeardOtherResponse
	case r.config.IsBroadcast(d.request):
		kind = HeardAtZero
	case d.request[0] == directUnit && d.liveUntil > now:
		r.unanswered.noteRespondingUnit(d.request, response)
	}
	r.noteSize(d.request, response)
	r.heard = append(r.heard, Heard{Kind: kind, Frame: response, Took: now - d.sentAt})
	return d
}

// accept ends the request in flight with a response. If mayRespondAgain is true, the request is also recorded as
// unanswered, because a second response may follow.
func (r *rtu) accept(now time.Duration, response []byte, mayRespondAgain bool) {
	if mayRespondAgain {
		d := r.lastAsUnanswered()
		d.isRepeat = true
		r.unanswered.add(now, d)
	} else {
		r.unanswered.removeSkipped(r.last, response)
	}

	if r.tentative == nil {
		r.responseTime[response[0]] = decayingMax(r.responseTime[response[0]], now-r.transmittedAt)
	}
	if r.isEchoPending && !responseMayEqualRequest(r.last.request) {
		r.isEchoPending = false
		r.adapterEchoes = false
	}
	r.noteSize(r.last.request, response)
	r.unanswered.noteRespondingUnit(r.last.request, response)

	r.inFlight = false
	r.tentative = nil
	r.lastResponse = response
	r.lastResponseAt = now
	r.keepQuiet(now, 0)
	r.heard = append(r.heard, Heard{Kind: HeardResponse, Frame: response})
}

func (r *rtu) noteSize(request, response []byte) {
	size := responseSize(response)
	hasWrongSize := size > 0 && size != len(response)
	if matchOf(request, response) == partialMatch || hasWrongSize {
		r.unanswered.hasOddResponses[response[0]] = true
	}
}

// handleDamage ends the request in flight after its response arrived with a bad CRC.
func (r *rtu) handleDamage(now time.Duration, head []byte) {
	awaitsEcho := r.isEchoPending && r.expectsEcho()
	if r.unanswered.expects(now, head) || awaitsEcho { // the damaged frame may be a late response or the echo
		r.unanswered.add(now, r.lastAsUnanswered())
	}
	r.inFlight = false
	r.reportNoise(r.input.consumeAll())
	r.keepQuiet(r.input.lastByteAt, settleTime)
	r.heard = append(r.heard, Heard{Kind: HeardDamage})
}

func (r *rtu) expectsEcho() bool { return r.config.Echo || r.adapterEchoes }

// scanInput finds and handles the frames in the input. It skips any bytes before a frame, such as the noise from a
// transceiver that is switching on.
func (r *rtu) scanInput(now time.Duration) {
	silent := now >= r.input.lastByteAt+r.config.frameEndSilence()
	var damaged []byte
	for at := 0; at+minFrame <= len(r.input.bytes); at++ {
		p := r.input.bytes[at:]
		kind, size := r.frameAt(now, p, silent)
		switch kind {
		case unfinished:
			return // wait for the rest, because this frame's data could look like another frame
		case wrongCRC:
			damaged = p
			continue
		case noFrame:
			continue
		}

		r.reportNoise(r.input.consume(at))
		switch frame := r.input.consumeFrame(size); kind {
		case echoFrame:
			r.handleEcho(frame)
		case requestFrame:
			r.handleOtherRequest(now, frame)
		default:
			r.handleResponse(now, frame)
		}
		at = -1
		damaged = nil
	}

	if damaged != nil && silent && r.tentative == nil {
		r.handleDamage(now, slices.Clone(damaged))
	}
}

// The kinds of input that frameAt distinguishes.
const (
	noFrame = iota
	unfinished
	wrongCRC // the response to the request in flight, but with a bad CRC
	echoFrame
	requestFrame
	responseFrame
)

// frameAt classifies the start of p. silent is true if the bus has been silent for so long that no more bytes of the
// same frame can follow.
func (r *rtu) frameAt(now time.Duration, p []byte, silent bool) (kind, size int) {
	if sent := r.last.request; r.mayBeEcho(now) && bytes.HasPrefix(p, sent) {
		return echoFrame, len(sent)
	} else if r.mayBeEcho(now) && bytes.HasPrefix(sent, p) && !(silent && IsFrame(p)) {
		return unfinished, 0
	}

	ownMatch := r.matchInFlight(p)
	size = responseSize(p)
	request := BeginsWithRequest(p)
	isWhole := size > 0 && size <= len(p)
	isExpected := ownMatch == exactMatch || r.unanswered.expects(now, p)
	isOwnOddResponse := ownMatch == partialMatch && !r.hasOtherMaster
	prefersResponse := isExpected || request == 0 || isOwnOddResponse
	mayBecomeResponse := isExpected && !isWhole && !silent

	switch {
	case isWhole && IsFrame(p[:size]) && prefersResponse:
		return responseFrame, size
	case request > 0 && !mayBecomeResponse:
		return requestFrame, request
	case ownMatch == noMatch && !isExpected:
		isWholeBurst := silent && len(p) == len(r.input.bytes)
		isUnknownRequest := requestSize(p) == sizeUnknown && !isException(p)
		if isWholeBurst && isUnknownRequest && IsFrame(p) {
			return requestFrame, len(p)
		}
		return noFrame, 0
	case !silent:
		return unfinished, 0
	}

	// The size of a response with an unknown function or a wrong byte count can only be found from its CRC. Note
	// that a frame that ends with a zero byte also has a valid CRC without that byte.
	switch found := r.input.sizeByCRC(p, r.last.request); {
	case found > 0 && found != size-1:
		return responseFrame, found
	case isExpected && size != sizeUnknown && !isWhole:
		return unfinished, 0
	case ownMatch == exactMatch && isWhole:
		return wrongCRC, 0
	}
	return noFrame, 0
}

// mayBeEcho reports whether a frame that is identical to the last request counts as its echo. If the frame could
// also be the response, it counts as the echo only if the adapter is known to echo, or if no response is expected.
// The latter applies to a broadcast, and after a first copy was accepted as the response.
func (r *rtu) mayBeEcho(now time.Duration) bool {
	sent := r.last.request
	if !r.isEchoPending || now >= r.transmittedAt+r.config.ResponseTimeout()+r.config.WireTime(len(sent)) {
		return false
	}
	if r.expectsEcho() || !responseMayEqualRequest(sent) {
		return true
	}
	expectsNoResponse := !r.inFlight && !r.unanswered.expects(now, sent)
	return expectsNoResponse || r.config.IsBroadcast(sent)
}
