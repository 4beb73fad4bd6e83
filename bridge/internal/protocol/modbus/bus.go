package modbus

import (
	"slices"
	"time"
)

// Outcome says how a request has ended.
type Outcome uint8

// The outcomes of a request.
const (
	Answered  Outcome = iota // the unit responded, possibly with an exception
	Broadcast                // the request was sent as a broadcast, which gets no response
	TimedOut
	Damaged // the response had a bad CRC, or another master transmitted at the same time
	// Unsent means that the request was never sent. It expired, the queue was full, the server ignores this read, or
	// it arrived during a server's waiting period.
	Unsent
	// Cancelled means that the request was never sent, because its program replaced it or disconnected.
	Cancelled
)

// Result describes how a request ended.
type Result[C comparable] struct {
	Request[C]
	Outcome  Outcome
	Response []byte        // the response frame, if Outcome is Answered
	Took     time.Duration // time from sending the request until it ended
	IsDown   bool          // the request's unit is considered down
	// Wait is the time left in the server's waiting period, if the request was rejected because of that period. See
	// Bus.ExpectLateResponses.
	Wait time.Duration
	// IsSkipped reports that the request is Unsent because the server ignores this read.
	IsSkipped bool
}

// UnitChange reports that a unit has stopped responding, or that it is responding again.
type UnitChange struct {
	Unit     byte
	IsAsleep bool
}

// Report lists the events on a bus since the previous Step. The fields are in the order in which the events
// happened.
type Report[C comparable] struct {
	Heard   []Heard
	Ended   []Result[C]
	Changes []UnitChange
	Sent    *Request[C] // the request that was sent, or nil
}

// Bus queues and sends the requests for one device. Only one request is in flight at a time, and each request ends
// with exactly one Result. The zero value is ready for use, and must not be copied after its first use. A Bus is not
// safe for concurrent use.
type Bus[C comparable] struct {
	// The caller may change Config and Wire between calls.
	Config Config
	Wire   Wire // nil selects Modbus RTU

	rtu      rtu
	schedule schedule[C]
	evidence evidence
	ignored  ignoredReads
	report   Report[C]

	current *entry[C] // the request in flight, or nil
	// sentAt is when the port accepted the current request. transmittedAt is the last time at which the port still
	// had bytes of it to transmit.
	sentAt, transmittedAt time.Duration
	notBefore             time.Duration // no request is sent before this time; see ExpectLateResponses
}

func (b *Bus[C]) wire() Wire {
	if b.Wire != nil {
		return b.Wire
	}
	b.rtu.config = &b.Config
	return &b.rtu
}

// Add queues a request. If the request replaces a queued read, or repeats a queued write that is not a broadcast,
// the older request is cancelled. During a server's waiting period, the request is rejected immediately.
func (b *Bus[C]) Add(now time.Duration, r Request[C]) {
	if left := b.serverWait(now); left > 0 {
		b.reportResult(now, Result[C]{Request: r, Outcome: Unsent, Wait: left})
		return
	}
	e := &entry[C]{Request: r, isRead: IsRead(r.Frame), queuedAt: now}
	b.schedule.unitOf(e).lastQueuedAt = now
	if b.current != nil && (e.replaces(b.current) || b.abandonsCurrent(e)) {
		b.current.isAbandoned = true
	}
	if !b.schedule.add(e) {
		b.reportResult(now, Result[C]{Request: e.Request, Outcome: Unsent})
	}
	b.dropWaiting(now, Cancelled, func(old *entry[C]) bool {
		replacesRead := e.replaces(old) && old.isRead
		repeatsUnicast := e.repeats(old) && !b.Config.IsBroadcast(old.Frame)
		return old != e && (replacesRead || repeatsUnicast)
	})
}

// abandonsCurrent reports whether the new request e shows that its Modbus TCP client has stopped waiting for the
// request in flight. That is never assumed for client 0, which may stand for several programs.
func (b *Bus[C]) abandonsCurrent(e *entry[C]) bool {
	isSameClient := e.Client != 0 && e.client() == b.current.client()
	if !isSameClient || e.queuedAt < b.current.queuedAt+MinClientTimeout {
		return false
	}
	return !slices.ContainsFunc(b.schedule.waiting, func(other *entry[C]) bool { return other.client() == e.client() })
}

// Cancel ends the queued requests for which matches returns true. If the request in flight matches, it is marked as
// abandoned.
func (b *Bus[C]) Cancel(now time.Duration, matches func(Request[C]) bool) {
	if b.current != nil && matches(b.current.Request) {
		b.current.isAbandoned = true
	}
	b.dropWaiting(now, Cancelled, func(e *entry[C]) bool { return matches(e.Request) })
}

// Expire ends all requests that were queued earlier than before. Their outcome is Unsent.
func (b *Bus[C]) Expire(now, before time.Duration) {
	b.dropWaiting(now, Unsent, func(e *entry[C]) bool { return e.queuedAt < before })
}

// AddSleep accounts for a suspend of the host, during which the caller's clock did not advance. It moves the
// deadlines of queued writes earlier by slept. Unanswered requests do not age, because a response may have waited in
// a buffer during the suspend.
func (b *Bus[C]) AddSleep(slept time.Duration) {
	for _, e := range b.schedule.waiting {
		if !e.isRead && e.Until != Never {
			e.Until -= slept
		}
	}
}

// Transfer moves the queued requests of the consumer from to the consumer heir. They then count as the requests
// of a single client.
func (b *Bus[C]) Transfer(now time.Duration, from, heir C) {
	for _, e := range b.schedule.remove(func(e *entry[C]) bool { return e.From == from }) {
		e.From = heir
		e.Client = 0
		e.Replaces = 0
		if !b.schedule.add(e) {
			b.reportResult(now, Result[C]{Request: e.Request, Outcome: Unsent})
		}
	}
}

// dropWaiting ends the queued requests for which matches returns true.
func (b *Bus[C]) dropWaiting(now time.Duration, outcome Outcome, matches func(*entry[C]) bool) {
	for _, e := range b.schedule.remove(matches) {
		result := Result[C]{Request: e.Request, Outcome: outcome}
		if len(e.resentFor) > 0 { // the request has already been sent once
			result.Outcome = TimedOut
		}
		b.reportResult(now, result)
	}
}

// ExpectLateResponses tells the bus that another process may have sent requests up to the time until, and exited before it
// received the responses. The bus sends nothing while those responses may still arrive, because a simple gateway
// would label them with the transaction number of a new request.
func (b *Bus[C]) ExpectLateResponses(until time.Duration) { b.notBefore = until + b.Config.LateLimit() }

// serverWait returns the time left in a server's waiting period, which ExpectLateResponses starts. Requests are not queued
// during that period. A write to a server may stay queued for longer than its client waits, so the server would
// execute every retry.
func (b *Bus[C]) serverWait(now time.Duration) time.Duration {
	if !b.Config.Server {
		return 0
	}
	return max(b.notBefore-now, 0)
}

// Receive processes bytes that were read from the port.
func (b *Bus[C]) Receive(now time.Duration, p []byte) { b.wire().Receive(now, p) }

// Delay tells the bus that the port has not finished transmitting the last request. It restarts the request's
// timeout.
func (b *Bus[C]) Delay(now time.Duration) {
	b.transmittedAt = now
	b.wire().Delay(now)
}

// Reopen tells the bus that the port was reopened. The request in flight fails, except that a read is sent to a
// server once more.
func (b *Bus[C]) Reopen(now time.Duration) {
	b.pollWire(now)
	if b.current != nil && b.Wire == nil {
		b.giveUp(now)
	}
	b.wire().Reopen(now)
	b.pollWire(now)
}

// SettledAt returns the time after which no more responses are expected. It returns Never while a request is in
// flight.
func (b *Bus[C]) SettledAt() time.Duration {
	if b.current != nil {
		return Never
	}
	return max(b.notBefore, b.wire().SettledAt())
}

// Faults returns the faults that were observed within the last minute. During a server's waiting period, it returns
// only a fault of the kind Waits.
func (b *Bus[C]) Faults(now time.Duration) []Fault {
	if left := b.serverWait(now); left > 0 {
		return []Fault{{Kind: Waits, Left: left}}
	}
	return b.evidence.faults(now, &b.schedule.units)
}

// Step ends the requests that have timed out or expired, and sends the next request if the bus is free. send must
// write its bytes in one piece, and return false if it wrote nothing.
//
// Step returns the events since its previous call, and the time at which to call it again. That time may be Never.
// If send has failed, it is not later than now. Also call Step after every other method.
func (b *Bus[C]) Step(now time.Duration, send func(p []byte) bool) (_ Report[C], wake time.Duration) {
	b.pollWire(now)
	if b.current != nil && now >= b.giveUpAt() {
		b.giveUp(now)
	}
	b.dropWaiting(now, Unsent, func(e *entry[C]) bool { return b.schedule.expiresAt(e) <= now })
	if b.current == nil {
		b.skipIgnored(now)
	}

	wake = Never
	if b.current == nil && len(b.schedule.waiting) > 0 {
		wake = b.sendNext(now, send)
	}
	wake = min(wake, b.pollWire(now))
	if b.current != nil {
		wake = min(wake, b.giveUpAt())
	}
	for _, e := range b.schedule.waiting {
		wake = min(wake, b.schedule.expiresAt(e))
	}

	report := b.report
	b.report = Report[C]{}
	return report, wake
}

func (b *Bus[C]) giveUpAt() time.Duration {
	return max(b.schedule.giveUpAt(b.Config, b.wire(), b.current, b.transmittedAt), b.wire().BusyUntil())
}

func (b *Bus[C]) giveUp(now time.Duration) {
	if b.Config.Server && b.current.isRead {
		b.ignored.noteMiss(now, b.sentAt, b.current.Frame)
	}
	outcome := b.wire().GiveUp(now)
	if b.Wire != nil {
		b.pollWire(now) // records an incomplete frame as the request's rejected response
	}
	b.endCurrent(now, outcome, nil)
}

// resend moves the read in flight back to the front of the queue, at most once for each cause. Any other request,
// including an abandoned read, ends as TimedOut.
func (b *Bus[C]) resend(now time.Duration, cause HeardKind) {
	e := b.current
	mayResend := e.isRead && !slices.Contains(e.resentFor, cause)
	if mayResend { // a rejected response is not a fault while the read can be resent
		e.rejected = Heard{}
	}
	if !mayResend || e.isAbandoned {
		b.endCurrent(now, TimedOut, nil)
		return
	}
	e.resentFor = append(e.resentFor, cause)
	b.current = nil
	b.schedule.waiting = slices.Insert(b.schedule.waiting, 0, e)
}

// sendNext sends the next request if one is ready. It returns the time at which a request may be ready, or Never if
// a request is now in flight.
func (b *Bus[C]) sendNext(now time.Duration, send func(p []byte) bool) (wake time.Duration) {
	w := b.wire()
	if now < b.notBefore {
		return b.notBefore
	}

	e, wake := b.schedule.next(now, b.Config, w)
	if e == nil {
		return wake
	}
	if !send(w.Encode(e.Frame)) {
		return now
	}

	w.Begin(now, e.Frame)
	b.schedule.remove(func(other *entry[C]) bool { return other == e })
	b.current = e
	b.sentAt = now
	b.transmittedAt = now
	b.report.Sent = &e.Request
	b.schedule.lastWasWrite = !e.isRead
	if !b.Config.IsBroadcast(e.Frame) {
		return Never
	}

	b.endCurrent(now, Broadcast, nil)
	_, wake = b.schedule.next(now, b.Config, w) // the bus must stay silent for a while after a broadcast
	return wake
}

// pollWire handles everything that the wire has received, and returns the time at which to call it again.
func (b *Bus[C]) pollWire(now time.Duration) time.Duration {
	all, wake := b.wire().Listen(now)
	for _, h := range all {
		b.evidence.noteHeard(now, b.Config, h)
		if !h.Why.IsZero() && b.current != nil {
			b.current.rejected = h
		}

		switch {
		case (h.Kind == HeardUnsure || h.Kind == HeardClose) && b.current != nil:
			b.resend(now, h.Kind)
		case h.Kind == HeardResponse && b.current != nil:
			b.endCurrent(now, Answered, h.Frame)
		case h.Kind == HeardDamage && b.current != nil:
			b.endCurrent(now, Damaged, nil)
		case h.Kind == HeardNoise && len(h.Frame) > maxStray:
			b.schedule.units.noteNoise(now)
		case h.Kind == HeardLate && !isTooLate(b.Config, h):
			b.updateUnit(h.Frame[0], func() { b.schedule.units.noteResponse(h.Frame[0], h.Took) })
		}
	}

	b.report.Heard = append(b.report.Heard, all...)
	return wake
}

// updateUnit calls change. If the unit falls asleep or wakes up as a result, it adds a UnitChange to the report.
func (b *Bus[C]) updateUnit(address byte, change func()) {
	u := &b.schedule.units.all[address]
	before := u.isAsleep()
	change()
	if u.isAsleep() != before {
		b.report.Changes = append(b.report.Changes, UnitChange{address, u.isAsleep()})
	}
}

// endCurrent ends the request in flight, and moves its client behind all other waiting clients.
func (b *Bus[C]) endCurrent(now time.Duration, outcome Outcome, response []byte) {
	e := b.current
	s := &b.schedule
	c := b.Config
	b.current = nil
	s.moveToBack(e.client())
	if outcome != Answered && !e.rejected.Why.IsZero() {
		b.evidence.noteMisfit(now, e.Frame, e.rejected)
	}

	address := e.Frame[0]
	u := s.unitOf(e)
	took := now - b.transmittedAt
	b.updateUnit(address, func() {
		switch {
		case outcome == TimedOut, outcome == Answered && c.Server && isGatewayFailure(response):
			cost := took
			if !u.needsFullTimeout { // if the bus waited longer than expected, no other request needed it
				cost = min(took, s.expectedDuration(c, e))
			}
			if outcome == TimedOut && took < c.ResponseTimeout() {
				u.cutShortUntil = b.transmittedAt + c.ResponseTimeout() + c.WireTime(2*maxFrame)
			}
			s.units.noteMiss(now, address, cost, !e.isRead)
		case outcome == Answered:
			s.units.noteResponse(address, took)
			s.noteServed(now, e.client())
			b.ignored.noteResponse(e.Frame)
		case outcome == Damaged:
			s.units.noteNoise(now)
		}
	})

	result := Result[C]{Request: e.Request, Outcome: outcome, Response: slices.Clone(response), Took: now - b.sentAt}
	// If the program has repeated this read, the repeat gets the response to the first attempt, as it would on a
	// cable.
	if outcome == Answered && e.isRead {
		for _, repeat := range s.remove(func(next *entry[C]) bool { return next.repeats(e) }) {
			b.reportResult(now, Result[C]{Request: result.Request, Outcome: Cancelled})
			result.Request = repeat.Request
		}
	}
	b.reportResult(now, result)
}

// isGatewayFailure reports whether response is a gateway's exception for a unit that the gateway cannot reach.
func isGatewayFailure(response []byte) bool {
	return isException(response) && (response[2] == PathUnavailable || response[2] == NoAnswer)
}

func (b *Bus[C]) reportResult(now time.Duration, r Result[C]) {
	r.IsDown = b.schedule.units.all[r.Frame[0]].isDown()
	outcome := r.Outcome
	if outcome == Answered && b.Config.Server && isGatewayFailure(r.Response) {
		outcome = TimedOut
	}
	if !b.Config.IsBroadcast(r.Frame) && now >= b.notBefore {
		b.evidence.noteResult(now, r.Frame[0], outcome, r.IsDown)
	}
	b.report.Ended = append(b.report.Ended, r)
}

// Wire is the framing layer below a Bus. It encodes requests, and determines which request each response belongs to.
// Requests and responses cross this interface as RTU frames with a CRC, regardless of the format on the port.
//
// Only one request is in flight at a time. It is in flight from Begin until GiveUp, or until Listen returns
// HeardResponse, HeardDamage, HeardUnsure or HeardClose. A broadcast is never in flight.
type Wire interface {
	// FreeAt returns the earliest time at which the request may be sent. The Bus calls it only for queued requests.
	FreeAt(now time.Duration, request []byte) time.Duration
	// Encode returns the bytes to write to the port. If the port accepts none of them, Begin is not called.
	Encode(request []byte) []byte
	// Begin tells the wire that the port has accepted the bytes from the last call of Encode.
	Begin(now time.Duration, request []byte)
	// Receive processes bytes that were read from the port.
	Receive(now time.Duration, p []byte)
	// Listen returns what was received since its previous call, and the time at which to call it again. That time
	// may be Never.
	Listen(now time.Duration) (heard []Heard, wake time.Duration)
	// BusyUntil returns a time before which the Bus must not give up, because a response is arriving.
	BusyUntil() time.Duration
	// GiveUp stops waiting for the request in flight. It returns TimedOut or Damaged.
	GiveUp(now time.Duration) Outcome
	// Delay tells the wire that the port has not finished transmitting the last request.
	Delay(now time.Duration)
	// Reopen tells the wire that the port was reopened. On a serial bus, no request is in flight at that point.
	Reopen(now time.Duration)
	// SettledAt returns the time after which no response to an earlier request is expected.
	SettledAt() time.Duration
}

// HeardKind classifies what a Wire has received.
type HeardKind uint8

// The kinds of Heard.
const (
	HeardResponse      HeardKind = iota // the response to the request in flight
	HeardDamage                         // a bad CRC in the response, or a collision with another master's request
	HeardLate                           // the response to a request that has timed out
	HeardNoise                          // bytes that do not form a frame
	HeardEcho                           // the adapter's echo of the request
	HeardOtherRequest                   // a request from another master
	HeardOtherResponse                  // the response to another master's request
	HeardStray                          // a response to no known request, or an unsolicited vendor-specific frame
	HeardAtZero                         // a response to a broadcast
	HeardMisfit                         // a frame from a server that was rejected as a response
	HeardUnsure                         // a response that may belong to the request in flight or to a different one
	HeardClose                          // the connection closed while a request was in flight
)

// Heard is a frame, noise or another event that a Wire has received from the port.
type Heard struct {
	Kind HeardKind
	// Frame is normally an RTU frame. It holds arbitrary bytes for HeardNoise, HeardMisfit and HeardUnsure, and is
	// empty for HeardDamage and HeardClose.
	Frame []byte
	// Took is the time since the request was sent, for HeardLate and HeardOtherResponse.
	Took time.Duration
	// Why explains the rejection of a frame that may have been meant for the request in flight.
	Why Rejection
}
