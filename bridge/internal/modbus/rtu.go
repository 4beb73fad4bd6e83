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
	config *Config
	input  input
	doubts doubts
	heard  []Heard
	took   [256]time.Duration // by unit: see slower

	asked    doubt         // the last own request
	underWay bool          // it waits for its answer
	left     time.Duration // when the port last held bytes of it
	echoDue  bool          // its echo was not heard yet
	echoes   bool          // the adapter was heard to echo

	answer   []byte        // the last one to an own request
	answered time.Duration // when it came

	// likely is the answer to asked, unless another one comes before likelyUntil. Then the first
	// was that of an overdue doubt.
	likely      []byte
	likelyUntil time.Duration

	quietUntil  time.Duration // no request before that
	othersUntil time.Duration // another master waits for its answer
	hasOthers   bool          // another master was heard
}

// FreeAt implements Wire.
func (r *rtu) FreeAt(now time.Duration, request []byte) time.Duration {
	return max(r.quietUntil, r.othersUntil, r.doubts.holdUntil(now, request))
}

// Encode implements Wire.
func (r *rtu) Encode(request []byte) []byte { return request }

// Begin implements Wire.
func (r *rtu) Begin(now time.Duration, request []byte) {
	r.noise(r.input.drop())
	r.asked, r.left, r.echoDue = doubt{request: request, sent: now}, now, true
	if r.underWay = !r.config.IsBroadcast(request); r.underWay {
		return
	}
	r.quietUntil = now + r.config.WireTime(len(request)) + max(settleTime, r.config.pause())
	d := r.askedDoubt()
	if !IsRead(request) { // ordinary, so it holds nothing back
		d.until, d.forget = now, d.until
	}
	r.doubts.add(now, d)
}

// askedDoubt returns the doubt that the last request leaves if it gets no answer.
func (r *rtu) askedDoubt() doubt { return r.lasting(r.asked, r.left) }

// lasting gives a doubt its times. Its request has left at this time.
func (r *rtu) lasting(d doubt, left time.Duration) doubt {
	d.until = left + r.config.LateLimit() + r.config.WireTime(len(d.request)+AnswerSize(d.request))
	d.forget = d.until + doubtMemory
	return d
}

// Receive implements Wire.
func (r *rtu) Receive(now time.Duration, p []byte) {
	r.search(now) // the silence before p may have ended a frame
	r.noise(r.input.add(now, p))
	if !r.underWay {
		r.keepQuiet(now, r.config.frameEnd())
	}
	r.search(now)
}

// keepQuiet makes the next request wait for this time, and at least for the pause.
func (r *rtu) keepQuiet(now, d time.Duration) {
	r.quietUntil = max(r.quietUntil, now+max(d, r.config.pause()))
}

// Listen implements Wire.
func (r *rtu) Listen(now time.Duration) (heard []Heard, wake time.Duration) {
	r.search(now)
	if r.likely != nil && now >= r.likelyUntil {
		r.accept(now, r.likely, r.doubts.claimsOn(now, r.likely, r.asked.request, oddFit).isLive)
	}
	if !r.underWay && now >= r.input.last+max(settleTime, r.config.frameEnd()) {
		r.noise(r.input.drop())
	}
	wake = Never
	if r.likely != nil {
		wake = r.likelyUntil
	}
	if silent := r.input.last + r.config.frameEnd(); len(r.input.bytes) > 0 && silent > now {
		wake = min(wake, silent)
	} else if len(r.input.bytes) > 0 && !r.underWay {
		wake = r.input.last + max(settleTime, r.config.frameEnd())
	}
	heard, r.heard = r.heard, nil
	return heard, wake
}

// BusyUntil implements Wire. An answer that has begun may end, but noise must not stop the bus for ever.
func (r *rtu) BusyUntil() time.Duration {
	switch c := r.config; {
	case r.likely != nil:
		return r.likelyUntil
	case len(r.input.bytes) > 0:
		return min(r.input.last+max(settleTime, c.frameEnd()), r.left+2*c.AnswerTimeout()+c.WireTime(2*maxFrame))
	}
	return 0
}

// GiveUp implements Wire.
func (r *rtu) GiveUp(now time.Duration) Outcome {
	if !r.underWay { // the device has got another address
		return TimedOut
	}
	r.underWay, r.likely = false, nil
	r.doubts.add(now, r.askedDoubt())
	r.keepQuiet(now, 0)
	rest := r.input.drop()
	if r.noise(rest); len(rest) >= minFrame {
		return Damaged
	}
	return TimedOut
}

// Delay implements Wire. A gateway that does not take a request holds its answers back too.
func (r *rtu) Delay(now time.Duration) {
	r.doubts.prolong(r.left, now-r.left)
	r.left = now
}

// Reopen implements Wire. The doubts stay: a gateway sends an answer to whoever is connected then. Another
// master may have sent a request that was not heard.
func (r *rtu) Reopen(now time.Duration) {
	if r.noise(r.input.drop()); r.hasOthers {
		r.keepQuiet(now, r.config.LateLimit())
	}
}

// SettledAt implements Wire.
func (r *rtu) SettledAt() time.Duration { return r.doubts.settledAt() }

func (r *rtu) noise(p []byte) {
	if len(p) > 0 {
		r.heard = append(r.heard, Heard{Kind: HeardNoise, Frame: p})
	}
}

// takeEcho takes a frame that is equal to the last request.
func (r *rtu) takeEcho(frame []byte) {
	r.echoDue, r.echoes = false, true
	r.heard = append(r.heard, Heard{Kind: HeardEcho, Frame: frame})
}

// takeRequest takes a request of another master, whose exchange may end before the next own request.
func (r *rtu) takeRequest(now time.Duration, request []byte) {
	if isVendors(request[1]) && !r.hasOthers { // its doubt keeps an answer to it from an own request of that function
		r.heard = append(r.heard, Heard{Kind: HeardStray, Frame: request})
		r.doubts.add(now, r.lasting(doubt{request: request, sent: now, isOthers: true}, now))
		return
	}
	r.heard, r.hasOthers = append(r.heard, Heard{Kind: HeardOtherRequest, Frame: request}), true
	if r.underWay && r.doubts.hasSameTarget(r.asked.request, request) { // nobody knows which one the unit has got first
		r.underWay, r.likely = false, nil
		r.doubts.add(now, r.askedDoubt())
		r.heard = append(r.heard, Heard{Kind: HeardDamage})
	}
	wait := r.config.AnswerTimeout()
	if r.config.IsBroadcast(request) {
		r.keepQuiet(now, settleTime)
		return
	} else if r.doubts.hasOthers(now, request[0]) { // else a master that polls a dead unit has the whole bus
		wait /= 4
	}
	r.othersUntil = now + wait + r.config.WireTime(AnswerSize(request))
	r.doubts.add(now, r.lasting(doubt{request: request, sent: now, isOthers: true}, now))
}

// ownFit says how well p begins with the answer to the request under way. One with another unit or address
// counts only when it is whole, and while no other master was heard.
func (r *rtu) ownFit(p []byte) fit {
	if !r.underWay {
		return noFit
	}
	asked := r.asked.request
	own, isRenamed := fitOf(asked, p), p[0] != asked[0] && asked[0] != broadcast
	if own == noFit || !isRenamed && !hasOtherAddress(asked, p) {
		return own
	}
	if size := answerSize(p); size > 0 && size <= len(p) {
		p = p[:size]
	}
	isUsual := isRenamed && r.doubts.nameOf(asked[0]) == p[0] || !isRenamed && r.doubts.odd[asked[0]]
	isCopy := !isUsual && r.asked.sent < r.answered+copyTime && bytes.Equal(p, r.answer)
	if r.hasOthers || isRenamed && own != exactFit || !IsFrame(p) || isCopy {
		return noFit
	}
	return own
}

// takeStray takes an answer that belongs to no known request.
func (r *rtu) takeStray(answer []byte) {
	h := Heard{Kind: HeardStray, Frame: answer}
	if asked := r.asked.request; r.underWay && hasFunctionOf(asked, answer) {
		if h.Why = whyUnfit(asked, answer); r.hasOthers && fitOf(asked, answer) == exactFit {
			r.doubts.noteName(asked, answer) // its next such answer may be late
		}
	}
	r.heard = append(r.heard, h)
}

// takeAnswer finds the request that an answer belongs to.
func (r *rtu) takeAnswer(now time.Duration, answer []byte) {
	if now < r.othersUntil {
		if d, ok := r.doubts.takeOthers(now, answer); ok {
			r.took[answer[0]] = slower(r.took[answer[0]], now-d.sent)
			r.othersUntil, r.heard = 0, append(r.heard, Heard{Kind: HeardOtherAnswer, Frame: answer, Took: now - d.sent})
			return
		}
	}
	own := r.ownFit(answer)
	c := r.doubts.claimsOn(now, answer, r.asked.request, exactFit)
	switch isOdd := r.doubts.odd[answer[0]]; {
	case isOdd || c.oldest < 0 && own != exactFit:
		c = r.doubts.claimsOn(now, answer, r.asked.request, oddFit)
	case own == oddFit:
		own = noFit // it is the usual answer to a doubt
	}
	switch {
	case own == noFit && c.oldest < 0:
		r.takeStray(answer)
	case own == noFit:
		if d := r.takeLate(now, c.oldest, answer); !d.isOthers { // an own request may have reached the wire after it
			r.doubts.settleBefore(d, answer)
		}
	case c.isLiveRival:
		r.asked.isStrict = true
		r.takeLate(now, c.oldest, answer)
	case c.isRival:
		r.likely, r.likelyUntil = answer, now+r.nextAnswerIn(answer[0])
		if r.config.IsBroadcast(r.doubts.take(c.oldest).request) { // few units answer one
			r.likelyUntil = now + settleTime
		}
	case c.oldest >= 0: // the same request was sent before, so one of the two answers may still come
		r.doubts.take(c.oldest)
		if !c.isLive {
			r.doubts.add(now, doubt{request: r.asked.request, sent: r.asked.sent, until: now, forget: now + doubtMemory})
		}
		r.accept(now, answer, c.isLive)
	default:
		r.accept(now, answer, false)
	}
}

// nextAnswerIn returns how long after one answer a unit may need for that to its next request.
func (r *rtu) nextAnswerIn(unit byte) time.Duration {
	return min(max(cmp.Or(2*r.took[unit], r.config.AnswerTimeout()/4), settleTime), r.config.AnswerTimeout())
}

// takeLate gives an answer to a doubt.
func (r *rtu) takeLate(now time.Duration, i int, answer []byte) doubt {
	d, kind := r.doubts.take(i), HeardLate
	switch {
	case d.isOthers && !r.hasOthers:
		kind = HeardStray
	case d.isOthers:
		kind = HeardOtherAnswer
	case r.config.IsBroadcast(d.request):
		kind = HeardAtZero
	case d.request[0] == direct && d.until > now:
		r.doubts.noteName(d.request, answer)
	}
	r.noteSize(d.request, answer)
	r.heard = append(r.heard, Heard{Kind: kind, Frame: answer, Took: now - d.sent})
	return d
}

// accept ends the request under way. With mayComeAgain it leaves a doubt nevertheless.
func (r *rtu) accept(now time.Duration, answer []byte, mayComeAgain bool) {
	if mayComeAgain {
		d := r.askedDoubt()
		d.isRepeat = true
		r.doubts.add(now, d)
	} else {
		r.doubts.settleBefore(r.asked, answer)
	}
	if r.likely == nil {
		r.took[answer[0]] = slower(r.took[answer[0]], now-r.left)
	}
	if r.echoDue && !mayMirror(r.asked.request) {
		r.echoDue, r.echoes = false, false
	}
	r.noteSize(r.asked.request, answer)
	r.doubts.noteName(r.asked.request, answer)
	r.underWay, r.likely, r.answer, r.answered = false, nil, answer, now
	r.keepQuiet(now, 0)
	r.heard = append(r.heard, Heard{Kind: HeardAnswer, Frame: answer})
}

func (r *rtu) noteSize(request, answer []byte) {
	if fitOf(request, answer) == oddFit || answerSize(answer) > 0 && answerSize(answer) != len(answer) {
		r.doubts.odd[answer[0]] = true
	}
}

// takeDamage ends the request under way, whose answer has come with a wrong CRC.
func (r *rtu) takeDamage(now time.Duration, head []byte) {
	if r.doubts.expects(now, head) || r.echoDue && r.expectsEcho() { // it may have been another frame
		r.doubts.add(now, r.askedDoubt())
	}
	r.underWay = false
	r.noise(r.input.drop())
	r.keepQuiet(r.input.last, settleTime)
	r.heard = append(r.heard, Heard{Kind: HeardDamage})
}

func (r *rtu) expectsEcho() bool { return r.config.Echo || r.echoes }

// search takes the frames in the input. It skips bytes before a frame, such as the noise of a
// transceiver that switches on.
func (r *rtu) search(now time.Duration) {
	silent := now >= r.input.last+r.config.frameEnd()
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
		r.noise(r.input.take(at))
		switch frame := r.input.takeFrame(size); kind {
		case echoFrame:
			r.takeEcho(frame)
		case requestFrame:
			r.takeRequest(now, frame)
		default:
			r.takeAnswer(now, frame)
		}
		at, damaged = -1, nil
	}
	if damaged != nil && silent && r.likely == nil {
		r.takeDamage(now, slices.Clone(damaged))
	}
}

// What frameAt finds.
const (
	noFrame = iota
	unfinished
	wrongCRC // the answer to the request under way
	echoFrame
	requestFrame
	answerFrame
)

// frameAt says what p begins with. silent: no more bytes of the same frame follow.
func (r *rtu) frameAt(now time.Duration, p []byte, silent bool) (kind, size int) {
	if asked := r.asked.request; r.mayBeEcho(now) && bytes.HasPrefix(p, asked) {
		return echoFrame, len(asked)
	} else if r.mayBeEcho(now) && bytes.HasPrefix(asked, p) && !(silent && IsFrame(p)) {
		return unfinished, 0
	}
	own, size, request := r.ownFit(p), answerSize(p), BeginsWithRequest(p)
	isWhole := size > 0 && size <= len(p)
	isExpected := own == exactFit || r.doubts.expects(now, p)
	switch {
	case isWhole && IsFrame(p[:size]) && (isExpected || request == 0 || own == oddFit && !r.hasOthers):
		return answerFrame, size
	case request > 0 && (!isExpected || isWhole || silent):
		return requestFrame, request
	case own == noFit && !isExpected:
		if silent && len(p) == len(r.input.bytes) && requestSize(p) == sizeUnknown && !isException(p) && IsFrame(p) {
			return requestFrame, len(p)
		}
		return noFrame, 0
	case !silent:
		return unfinished, 0
	}
	// Only the CRC tells the size of an unknown function's answer, or of one with a wrong byte count. A
	// frame that ends with the byte 0 has a right CRC without that byte too.
	switch found := r.input.sizeByCRC(p, r.asked.request); {
	case found > 0 && found != size-1:
		return answerFrame, found
	case isExpected && size != sizeUnknown && !isWhole:
		return unfinished, 0
	case own == exactFit && isWhole:
		return wrongCRC, 0
	}
	return noFrame, 0
}

// mayBeEcho reports whether a copy of the last request is its echo. If it can be the answer too, it is the
// echo only on an adapter that is known to echo, or if the first copy has passed for the answer.
func (r *rtu) mayBeEcho(now time.Duration) bool {
	return r.echoDue && now < r.left+r.config.AnswerTimeout()+r.config.WireTime(len(r.asked.request)) &&
		(r.expectsEcho() || !mayMirror(r.asked.request) || !r.underWay && !r.doubts.expects(now, r.asked.request) || r.config.IsBroadcast(r.asked.request))
}
