package modbus

import (
	"slices"
	"time"
)

// Outcome says how a request has ended.
type Outcome uint8

// The outcomes of a request.
const (
	Answered  Outcome = iota // also by an exception
	Broadcast                // it was sent, and no unit answers it
	TimedOut
	Damaged   // bytes came, but with a wrong CRC; or another master spoke at the same time
	Unsent    // it has expired, the queue was full, it was skipped, or it came during a server's wait
	Cancelled // it was not sent, because its program has replaced it or has left
)

// Result is the end of a request.
type Result[C comparable] struct {
	Request[C]
	Outcome Outcome
	Answer  []byte        // if Answered
	Took    time.Duration // since the request was written
	IsDown  bool          // its unit is down
	Wait    time.Duration // if it came during a server's wait: the rest of that; see Suspect
	// IsSkipped: it is Unsent because the server ignores this read.
	IsSkipped bool
}

// UnitChange says that a unit that has answered before is down now, or that it answers again.
type UnitChange struct {
	Unit     byte
	IsAsleep bool
}

// Report is what has happened on a bus, in this order.
type Report[C comparable] struct {
	Heard   []Heard
	Ended   []Result[C]
	Changes []UnitChange
	Sent    *Request[C] // nil: none
}

// Bus runs the requests of a device. One at a time is under way, and each ends with one Result. The zero
// value is ready, and must not be copied after its first use. It is not safe for concurrent use.
type Bus[C comparable] struct {
	// Both may change between calls.
	Config Config
	Wire   Wire // nil: Modbus RTU

	rtu      rtu
	schedule schedule[C]
	evidence evidence
	ignored  ignoredReads
	report   Report[C]

	current               *entry[C]     // under way; nil: none
	sentAt, transmittedAt time.Duration // when the port took it, and when it last held bytes of it
	notBefore             time.Duration // see Suspect
}

func (b *Bus[C]) wire() Wire {
	if b.Wire != nil {
		return b.Wire
	}
	b.rtu.config = &b.Config
	return &b.rtu
}

// Add queues a request. If that replaces a waiting read, or repeats a waiting write to one unit, the
// older request is cancelled. During a server's wait, the request ends at once.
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

// abandonsCurrent reports whether a new request shows that a Modbus TCP client has given up the one under way. Client 0
// may be several programs.
func (b *Bus[C]) abandonsCurrent(e *entry[C]) bool {
	isSameClient := e.Client != 0 && e.client() == b.current.client()
	if !isSameClient || e.queuedAt < b.current.queuedAt+LeastPatience {
		return false
	}
	return !slices.ContainsFunc(b.schedule.waiting, func(other *entry[C]) bool { return other.client() == e.client() })
}

// Cancel ends the waiting requests for which is returns true. Nobody waits for such a request that is under way.
func (b *Bus[C]) Cancel(now time.Duration, matches func(Request[C]) bool) {
	if b.current != nil && matches(b.current.Request) {
		b.current.isAbandoned = true
	}
	b.dropWaiting(now, Cancelled, func(e *entry[C]) bool { return matches(e.Request) })
}

// Expire ends the requests that were queued before this time, as Unsent.
func (b *Bus[C]) Expire(now, before time.Duration) {
	b.dropWaiting(now, Unsent, func(e *entry[C]) bool { return e.queuedAt < before })
}

// AddSleep adds a time in which the caller's clock has stood still to the age of the waiting writes. Doubts do
// not age: a response may have waited in a buffer meanwhile.
func (b *Bus[C]) AddSleep(slept time.Duration) {
	for _, e := range b.schedule.waiting {
		if !e.isRead && e.Until != Never {
			e.Until -= slept
		}
	}
}

// Bequeath gives the waiting requests of a consumer to another one, as those of one client.
func (b *Bus[C]) Bequeath(now time.Duration, from, heir C) {
	for _, e := range b.schedule.remove(func(e *entry[C]) bool { return e.From == from }) {
		e.From = heir
		e.Client = 0
		e.Replaces = 0
		if !b.schedule.add(e) {
			b.reportResult(now, Result[C]{Request: e.Request, Outcome: Unsent})
		}
	}
}

// dropWaiting ends the waiting requests for which is returns true.
func (b *Bus[C]) dropWaiting(now time.Duration, outcome Outcome, matches func(*entry[C]) bool) {
	for _, e := range b.schedule.remove(matches) {
		result := Result[C]{Request: e.Request, Outcome: outcome}
		if len(e.resentFor) > 0 { // it was sent once
			result.Outcome = TimedOut
		}
		b.reportResult(now, result)
	}
}

// Suspect says that another process may have sent requests until this time, which it did not live to see
// answered. The bus sends nothing while these answers may still come: a simple gateway would give them the
// number of a new request.
func (b *Bus[C]) Suspect(until time.Duration) { b.notBefore = until + b.Config.LateLimit() }

// serverWait returns the rest of a server's wait after Suspect. Nothing is queued meanwhile: a write to a
// server may stay in the queue for longer than its client waits, so each retry would be performed.
func (b *Bus[C]) serverWait(now time.Duration) time.Duration {
	if !b.Config.Server {
		return 0
	}
	return max(b.notBefore-now, 0)
}

// Receive takes bytes from the port.
func (b *Bus[C]) Receive(now time.Duration, p []byte) { b.wire().Receive(now, p) }

// Delay says that the port has not passed the last request on yet. Its timeout begins again.
func (b *Bus[C]) Delay(now time.Duration) {
	b.transmittedAt = now
	b.wire().Delay(now)
}

// Reopen says that the port was opened again. The request under way gets no answer, but a server gets a
// read once more.
func (b *Bus[C]) Reopen(now time.Duration) {
	b.pollWire(now)
	if b.current != nil && b.Wire == nil {
		b.giveUp(now)
	}
	b.wire().Reopen(now)
	b.pollWire(now)
}

// SettledAt returns from when on no answer can come any more. It is Never while a request is under way.
func (b *Bus[C]) SettledAt() time.Duration {
	if b.current != nil {
		return Never
	}
	return max(b.notBefore, b.wire().SettledAt())
}

// Faults returns what there was evidence for within the last minute, or a server's wait after Suspect.
func (b *Bus[C]) Faults(now time.Duration) []Fault {
	if left := b.serverWait(now); left > 0 {
		return []Fault{{Kind: Waits, Left: left}}
	}
	return b.evidence.faults(now, &b.schedule.units)
}

// Step ends the requests whose time is over, and sends the next one if the bus is free. send writes
// bytes in one piece; it returns false if it has written nothing. Step returns what has happened since its
// last call, and when to call it again. That time may be Never, and it is not after now if send has
// failed. Call Step after each other method too.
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
		b.pollWire(now) // a partial frame is the request's misfit
	}
	b.endCurrent(now, outcome, nil)
}

// resend puts the read under way back to the head of the queue, once for each cause. It ends any other request.
func (b *Bus[C]) resend(now time.Duration, cause HeardKind) {
	e := b.current
	mayResend := e.isRead && !slices.Contains(e.resentFor, cause)
	if mayResend { // that is no fault so far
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

// sendNext sends a request if one is due. It returns when one may be due, unless one is under way.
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
	_, wake = b.schedule.next(now, b.Config, w) // the wire is silent after a broadcast
	return wake
}

// pollWire takes what the wire has heard, and returns when to call it again.
func (b *Bus[C]) pollWire(now time.Duration) time.Duration {
	all, wake := b.wire().Listen(now)
	for _, h := range all {
		b.evidence.noteHeard(now, b.Config, h)
		if h.Why != "" && b.current != nil {
			b.current.rejected = h
		}
		switch {
		case (h.Kind == HeardUnsure || h.Kind == HeardClose) && b.current != nil:
			b.resend(now, h.Kind)
		case h.Kind == HeardAnswer && b.current != nil:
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

// updateUnit calls change, and reports it if the unit has fallen asleep or woken up by that.
func (b *Bus[C]) updateUnit(address byte, change func()) {
	u := &b.schedule.units.all[address]
	before := u.isAsleep()
	change()
	if u.isAsleep() != before {
		b.report.Changes = append(b.report.Changes, UnitChange{address, u.isAsleep()})
	}
}

// endCurrent ends the request under way. Its client gets behind all that wait now.
func (b *Bus[C]) endCurrent(now time.Duration, outcome Outcome, response []byte) {
	e := b.current
	s := &b.schedule
	c := b.Config
	b.current = nil
	s.endTurn(e.client())
	if outcome != Answered && e.rejected.Why != "" {
		b.evidence.noteMisfit(now, e.Frame, e.rejected)
	}
	address := e.Frame[0]
	u := s.unitOf(e)
	took := now - b.transmittedAt
	b.updateUnit(address, func() {
		switch {
		case outcome == TimedOut, outcome == Answered && c.Server && isGatewayFailure(response):
			cost := took
			if !u.needsFullTimeout { // any longer wait was while nobody else needed the bus
				cost = min(took, s.expectedDuration(c, e))
			}
			if outcome == TimedOut && took < c.AnswerTimeout() {
				u.cutShortUntil = b.transmittedAt + c.AnswerTimeout() + c.WireTime(2*maxFrame)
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
	result := Result[C]{Request: e.Request, Outcome: outcome, Answer: slices.Clone(response), Took: now - b.sentAt}
	// A program that repeats a read gets the answer to its first try, as on a cable.
	if outcome == Answered && e.isRead {
		for _, repeat := range s.remove(func(next *entry[C]) bool { return next.repeats(e) }) {
			b.reportResult(now, Result[C]{Request: result.Request, Outcome: Cancelled})
			result.Request = repeat.Request
		}
	}
	b.reportResult(now, result)
}

// isGatewayFailure reports whether a gateway has answered in place of a unit that it does not reach.
func isGatewayFailure(response []byte) bool {
	return isException(response) && (response[2] == PathUnavailable || response[2] == NoAnswer)
}

func (b *Bus[C]) reportResult(now time.Duration, r Result[C]) {
	r.IsDown = b.schedule.units.all[r.Frame[0]].isDown()
	outcome := r.Outcome
	if outcome == Answered && b.Config.Server && isGatewayFailure(r.Answer) {
		outcome = TimedOut
	}
	if !b.Config.IsBroadcast(r.Frame) && now >= b.notBefore {
		b.evidence.noteResult(now, r.Frame[0], outcome, r.IsDown)
	}
	b.report.Ended = append(b.report.Ended, r)
}

// Wire is the framing below a Bus. It turns requests into bytes, and finds out which request an answer
// belongs to. Requests and answers are RTU frames with their CRC, whatever the bytes are. One request at a
// time is under way: from Begin until a HeardAnswer, HeardDamage, HeardUnsure, HeardClose or GiveUp. A broadcast never is.
type Wire interface {
	// FreeAt returns the earliest time at which the request may be sent. The Bus calls it only for waiting requests.
	FreeAt(now time.Duration, request []byte) time.Duration
	// Encode returns the bytes for the port. If the port takes nothing, no Begin follows.
	Encode(request []byte) []byte
	// Begin says that the port has taken the last result of Encode.
	Begin(now time.Duration, request []byte)
	// Receive takes bytes of the port.
	Receive(now time.Duration, p []byte)
	// Listen returns what was heard since its last call, and when to call it again. That may be Never.
	Listen(now time.Duration) (heard []Heard, wake time.Duration)
	// BusyUntil returns a time before which the Bus must not give up, because an answer is arriving.
	BusyUntil() time.Duration
	// GiveUp ends the wait for the request under way. It returns TimedOut or Damaged.
	GiveUp(now time.Duration) Outcome
	// Delay says that the port still holds bytes of the last request.
	Delay(now time.Duration)
	// Reopen says that the port was opened again. On a serial bus no request is under way then.
	Reopen(now time.Duration)
	// SettledAt returns the time after which no answer to an earlier request can arrive.
	SettledAt() time.Duration
}

// HeardKind says what a Wire has heard.
type HeardKind uint8

// The kinds of Heard.
const (
	HeardAnswer       HeardKind = iota // the answer to the request under way
	HeardDamage                        // the request under way has met a wrong CRC, or another master's request
	HeardLate                          // the answer to a request that was given up
	HeardNoise                         // bytes that are no frame
	HeardEcho                          // the request itself
	HeardOtherRequest                  // a request of another master
	HeardOtherAnswer                   // the answer to that
	HeardStray                         // an answer to no known request, or a vendor's unasked frame
	HeardAtZero                        // an answer to a broadcast
	HeardMisfit                        // a frame of a server that does not count
	HeardUnsure                        // an answer that may be that to the request under way, or another's
	HeardClose                         // the connection of the request under way has ended
)

// Heard is something that came from the port.
type Heard struct {
	Kind  HeardKind
	Frame []byte        // an RTU frame; any bytes for HeardNoise, HeardMisfit and HeardUnsure, none for HeardDamage and HeardClose
	Took  time.Duration // for HeardLate and HeardOtherAnswer: since its request
	Why   string        // "cause; next step", if the frame may have been meant for the request under way and does not count
}
