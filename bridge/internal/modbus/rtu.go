package modbus

import (
	"bytes"
	"cmp"
	"slices"
	"time"
)

// rtu is the Wire of a serial bus. Its answers have no number, so it keeps the requests whose answers
// may still come, and gives a frame to the request under way only if it can be no other's.
type rtu struct {
	config       *Config
	input        input
	unanswered   unansweredRequests
	heard        []Heard
	responseTime [256]time.Duration // by unit: see slower

	last          unansweredRequest // the last own request
	inFlight      bool              // it waits for its answer
	transmittedAt time.Duration     // when the port last held bytes of it
	isEchoPending bool              // its echo was not heard yet
	adapterEchoes bool              // the adapter was heard to echo

	lastResponse   []byte        // the last one to an own request
	lastResponseAt time.Duration // when it came

	// tentative is the answer to asked, unless another one comes before likelyUntil. Then the first
	// was that of an overdue doubt.
	tentative      []byte
	tentativeUntil time.Duration

	quietUntil       time.Duration // no request before that
	otherMasterUntil time.Duration // another master waits for its answer
	hasOtherMaster   bool          // another master was heard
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
	if !IsRead(request) { // ordinary, so it holds nothing back
		d.forgetAt = d.liveUntil
		d.liveUntil = now
	}
	r.unanswered.add(now, d)
}

// lastAsUnanswered returns the doubt that the last request leaves if it gets no answer.
func (r *rtu) lastAsUnanswered() unansweredRequest { return r.withDeadlines(r.last, r.transmittedAt) }

// withDeadlines gives a doubt its times. Its request has left at this time.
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

// keepQuiet makes the next request wait for this time, and at least for the pause.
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

// BusyUntil implements Wire. An answer that has begun may end, but noise must not stop the bus for ever.
func (r *rtu) BusyUntil() time.Duration {
	switch c := r.config; {
	case r.tentative != nil:
		return r.tentativeUntil
	case len(r.input.bytes) > 0:
		return min(r.input.lastByteAt+max(settleTime, c.frameEndSilence()), r.transmittedAt+2*c.AnswerTimeout()+c.WireTime(2*maxFrame))
	}
	return 0
}

// GiveUp implements Wire.
func (r *rtu) GiveUp(now time.Duration) Outcome {
	if !r.inFlight { // the device has got another address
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

// Delay implements Wire. A gateway that does not take a request holds its answers back too.
func (r *rtu) Delay(now time.Duration) {
	r.unanswered.prolong(r.transmittedAt, now-r.transmittedAt)
	r.transmittedAt = now
}

// Reopen implements Wire. The doubts stay: a gateway sends an answer to whoever is connected then. Another
// master may have sent a request that was not heard.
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

// handleEcho takes a frame that is equal to the last request.
func (r *rtu) handleEcho(frame []byte) {
	r.isEchoPending = false
	r.adapterEchoes = true
	r.heard = append(r.heard, Heard{Kind: HeardEcho, Frame: frame})
}

// handleOtherRequest takes a request of another master, whose exchange may end before the next own request.
func (r *rtu) handleOtherRequest(now time.Duration, request []byte) {
	if isVendorFunction(request[1]) && !r.hasOtherMaster { // its doubt keeps an answer to it from an own request of that function
		r.heard = append(r.heard, Heard{Kind: HeardStray, Frame: request})
		r.unanswered.add(now, r.withDeadlines(unansweredRequest{request: request, sentAt: now, isFromOtherMaster: true}, now))
		return
	}
	r.heard = append(r.heard, Heard{Kind: HeardOtherRequest, Frame: request})
	r.hasOtherMaster = true
	if r.inFlight && r.unanswered.hasSameTarget(r.last.request, request) { // nobody knows which one the unit has got first
		r.inFlight = false
		r.tentative = nil
		r.unanswered.add(now, r.lastAsUnanswered())
		r.heard = append(r.heard, Heard{Kind: HeardDamage})
	}
	wait := r.config.AnswerTimeout()
	if r.config.IsBroadcast(request) {
		r.keepQuiet(now, settleTime)
		return
	} else if r.unanswered.otherMasterWaitsFor(now, request[0]) { // else a master that polls a dead unit has the whole bus
		wait /= 4
	}
	r.otherMasterUntil = now + wait + r.config.WireTime(ExpectedResponseSize(request))
	r.unanswered.add(now, r.withDeadlines(unansweredRequest{request: request, sentAt: now, isFromOtherMaster: true}, now))
}

// matchInFlight says how well p begins with the answer to the request under way. One with another unit or address
// counts only when it is whole, and while no other master was heard.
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

// handleStray takes an answer that belongs to no known request.
func (r *rtu) handleStray(response []byte) {
	h := Heard{Kind: HeardStray, Frame: response}
	if sent := r.last.request; r.inFlight && hasFunctionOf(sent, response) {
		h.Why = describeMismatch(sent, response)
		if r.hasOtherMaster && matchOf(sent, response) == exactMatch {
			r.unanswered.noteRespondingUnit(sent, response) // its next such answer may be late
		}
	}
	r.heard = append(r.heard, h)
}

// handleResponse finds the request that an answer belongs to.
func (r *rtu) handleResponse(now time.Duration, response []byte) {
	if now < r.otherMasterUntil {
		if d, ok := r.unanswered.removeForOtherMaster(now, response); ok {
			r.responseTime[response[0]] = decayingMax(r.responseTime[response[0]], now-d.sentAt)
			r.otherMasterUntil = 0
			r.heard = append(r.heard, Heard{Kind: HeardOtherAnswer, Frame: response, Took: now - d.sentAt})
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
		ownMatch = noMatch // it is the usual answer to a doubt
	}
	switch {
	case ownMatch == noMatch && c.oldest < 0:
		r.handleStray(response)
	case ownMatch == noMatch:
		d := r.handleLate(now, c.oldest, response)
		if !d.isFromOtherMaster { // an own request may have reached the wire after it
			r.unanswered.removeSkipped(d, response)
		}
	case c.hasLiveDifferent:
		r.last.blocksAll = true
		r.handleLate(now, c.oldest, response)
	case c.hasDifferent:
		r.tentative = response
		r.tentativeUntil = now + r.nextResponseWithin(response[0])
		overdue := r.unanswered.remove(c.oldest)
		if r.config.IsBroadcast(overdue.request) { // few units answer one
			r.tentativeUntil = now + settleTime
		}
	case c.oldest >= 0: // the same request was sent before, so one of the two answers may still come
		r.unanswered.remove(c.oldest)
		if !c.hasLive {
			r.unanswered.add(now, unansweredRequest{request: r.last.request, sentAt: r.last.sentAt, liveUntil: now, forgetAt: now + overdueRetention})
		}
		r.accept(now, response, c.hasLive)
	default:
		r.accept(now, response, false)
	}
}

// nextResponseWithin returns how long after one answer a unit may need for that to its next request.
func (r *rtu) nextResponseWithin(unit byte) time.Duration {
	return min(max(cmp.Or(2*r.responseTime[unit], r.config.AnswerTimeout()/4), settleTime), r.config.AnswerTimeout())
}

// handleLate gives an answer to a doubt.
func (r *rtu) handleLate(now time.Duration, i int, response []byte) unansweredRequest {
	d := r.unanswered.remove(i)
	kind := HeardLate
	switch {
	case d.isFromOtherMaster && !r.hasOtherMaster:
		kind = HeardStray
	case d.isFromOtherMaster:
		kind = HeardOtherAnswer
	case r.config.IsBroadcast(d.request):
		kind = HeardAtZero
	case d.request[0] == directUnit && d.liveUntil > now:
		r.unanswered.noteRespondingUnit(d.request, response)
	}
	r.noteSize(d.request, response)
	r.heard = append(r.heard, Heard{Kind: kind, Frame: response, Took: now - d.sentAt})
	return d
}

// accept ends the request under way. With mayComeAgain it leaves a doubt nevertheless.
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
	r.heard = append(r.heard, Heard{Kind: HeardAnswer, Frame: response})
}

func (r *rtu) noteSize(request, response []byte) {
	size := responseSize(response)
	hasWrongSize := size > 0 && size != len(response)
	if matchOf(request, response) == partialMatch || hasWrongSize {
		r.unanswered.hasOddResponses[response[0]] = true
	}
}

// handleDamage ends the request under way, whose answer has come with a wrong CRC.
func (r *rtu) handleDamage(now time.Duration, head []byte) {
	awaitsEcho := r.isEchoPending && r.expectsEcho()
	if r.unanswered.expects(now, head) || awaitsEcho { // it may have been another frame
		r.unanswered.add(now, r.lastAsUnanswered())
	}
	r.inFlight = false
	r.reportNoise(r.input.consumeAll())
	r.keepQuiet(r.input.lastByteAt, settleTime)
	r.heard = append(r.heard, Heard{Kind: HeardDamage})
}

func (r *rtu) expectsEcho() bool { return r.config.Echo || r.adapterEchoes }

// scanInput takes the frames in the input. It skips bytes before a frame, such as the noise of a
// transceiver that switches on.
func (r *rtu) scanInput(now time.Duration) {
	silent := now >= r.input.lastByteAt+r.config.frameEndSilence()
	var damaged []byte
	for at := 0; at+minFrame <= len(r.input.bytes); at++ {
		p := r.input.bytes[at:]
		kind, size := r.frameAt(now, p, silent)
		switch kind {
		case unfinished:
			return // the data of this frame could look like another frame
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

// What frameAt finds.
const (
	noFrame = iota
	unfinished
	wrongCRC // the answer to the request under way
	echoFrame
	requestFrame
	responseFrame
)

// frameAt says what p begins with. silent: no more bytes of the same frame follow.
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
	// Only the CRC tells the size of an unknown function's answer, or of one with a wrong byte count. A
	// frame that ends with the byte 0 has a right CRC without that byte too.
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

// mayBeEcho reports whether a copy of the last request is its echo. If it can be the answer too, it is the
// echo only on an adapter that is known to echo, or if the first copy has passed for the answer.
func (r *rtu) mayBeEcho(now time.Duration) bool {
	sent := r.last.request
	if !r.isEchoPending || now >= r.transmittedAt+r.config.AnswerTimeout()+r.config.WireTime(len(sent)) {
		return false
	}
	if r.expectsEcho() || !responseMayEqualRequest(sent) {
		return true
	}
	expectsNoResponse := !r.inFlight && !r.unanswered.expects(now, sent)
	return expectsNoResponse || r.config.IsBroadcast(sent)
}
