package use

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/link"
	"github.com/serialspan/serialspan/bridge/internal/modbus"
	"github.com/serialspan/serialspan/bridge/internal/modbus/consumer"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
)

// maxRequests bounds the requests that wait for their answers, as the owner's queue does.
const maxRequests = 256

// stallLimit is how long the owner may leave a request unacknowledged until that counts as an outage.
const stallLimit = 700 * time.Millisecond

// The values of requests.grant.
const (
	modeUnknown = iota // no owner has answered yet
	modeModbus         // the device is a Modbus bus
	modePlain
)

// newClientNumber returns a number for request.client.
func newClientNumber() uint64 { return uint64(rand.Uint32()) + 1 }

// requests are the Modbus requests of a use that have not ended. A request goes into the link only while
// there is a stream, and at most once unless the owner returns it unsent.
type requests struct {
	record     *consumer.Record
	isInOutage func() bool          // reports whether the use has no stream, or its device is away; it takes Use.mu
	slept      func() time.Duration // see Config.Slept
	mode       atomic.Int32         // from the latest ACCEPT; changed under mu

	mu                sync.Mutex
	first, last       uint64 // the numbers of this process's requests
	lastEndedInOutage uint64 // the highest number of one that has ended in an outage
	waiting           []*request
	link              *link.Link // of the latest ACCEPT
	bus               consumer.Bus
	// ownerStart is when, at the latest, the owner's clock showed 0. The delay of the network makes
	// it later, so a deadline on that clock is never too late.
	ownerStart          time.Time
	lastResponseWasFast bool // the last answer came within consumer.Patience
	isClosed            bool
}

// request is a Modbus request that has not ended.
type request struct {
	frame     []byte
	way       consumer.Way
	client    uint64
	replaces  uint64       // the number of its program's request before
	writtenAt time.Time    // when its program may have sent it, at the earliest
	done      func(result) // is called once; no lock is held
	// followsTimeout says that a Modbus TCP client may have timed out before it sent this request.
	followsTimeout bool

	number     uint64
	slept      time.Duration // for a write: requests.slept when it was asked
	timer      *time.Timer
	link       *link.Link // that has it; nil: none yet
	ownerStart time.Time  // as it was when the request went into link
	mayResend  bool       // it is sent again if the owner returns it unsent
	isGivenUp  bool       // its program has replaced it, or has left
	isReplaced bool       // a later request of its program takes its place, if it is still unsent

	// For withdrawLocked:
	retries     uint64 // the number of the write that it is to replace; 0: none
	isAbandoned bool   // it is to be cancelled
	isKept      bool   // its program has closed without waiting for it, so it is never abandoned
}

// result is the end of a request.
type result struct {
	end       consumer.End
	response  []byte // nil: there is none, as for a broadcast
	isExcused bool   // it has failed for a cause that the owner reports, or by an outage
	bus       consumer.Bus
}

func newRequests(o Options, slept func() time.Duration, isInOutage func() bool) *requests {
	first := rand.Uint64()>>33 + 1 // a resumed session may bring answers for the previous process
	q := &requests{record: o.ModbusRecord, isInOutage: isInOutage, slept: slept, first: first, last: first - 1, bus: consumer.Bus{AnswerWithin: o.AnswerWithin}}
	if q.record == nil {
		q.record = new(consumer.Record)
	}
	return q
}

// count counts a result, unless the device is no bus. Bytes for such a device may look like requests.
func (q *requests) count(r result) {
	if q.mode.Load() == modePlain {
		return
	}
	q.record.Count(r.end)
	if r.isExcused {
		q.record.Excuse()
	}
}

// currentBus returns what is known of the bus.
func (q *requests) currentBus() consumer.Bus {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.bus
}

// submit numbers a request and sends it.
func (q *requests) submit(r *request) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.last++
	r.number = q.last
	r.mayResend = true
	if !modbus.IsRead(r.frame) {
		r.slept = q.slept()
	}
	if r.followsTimeout {
		r.retries = q.retriedByLocked(r)
	}
	q.replaceLocked(r)
	if at := slices.IndexFunc(q.waiting, func(r *request) bool { return r.isGivenUp }); at >= 0 && len(q.waiting) >= maxRequests {
		q.endSoonLocked(q.waiting[at], consumer.Unanswered) // an owner of 0.2.0 does not say that it has cancelled it
	}
	r.timer = time.AfterFunc(q.nextCheckLocked(r), func() { q.check(r) })
	q.waiting = append(q.waiting, r)
	if q.isClosed || q.mode.Load() == modePlain || len(q.waiting) > maxRequests {
		q.endSoonLocked(r, consumer.Unsent)
	}
	q.withdrawLocked()
	q.sendIfConnectedLocked()
}

// replaceLocked gives up the request that r replaces, if that is a read or an identical write to one unit. The
// owner does the same when r arrives.
func (q *requests) replaceLocked(r *request) {
	old := q.findLocked(r.replaces)
	if old == nil {
		return
	}
	isRetry := bytes.Equal(old.frame, r.frame) && !q.bus.IsBroadcast(r.frame)
	if !modbus.IsRead(old.frame) && !isRetry {
		return
	}
	old.isGivenUp = true
	old.isReplaced = true
	old.mayResend = false
	if old.link == nil {
		r.replaces = old.replaces // which the owner may still have
		q.endSoonLocked(old, consumer.Cancelled)
	}
}

func (q *requests) findLocked(number uint64) *request {
	if at := slices.IndexFunc(q.waiting, func(r *request) bool { return r.number == number }); at >= 0 {
		return q.waiting[at]
	}
	return nil
}

func (q *requests) removeLocked(r *request) {
	q.waiting = slices.DeleteFunc(q.waiting, func(other *request) bool { return other == r })
	r.timer.Stop()
}

// endSoonLocked ends a request without an answer. The caller may hold the lock of its program.
func (q *requests) endSoonLocked(r *request, end consumer.End) {
	q.removeLocked(r)
	ended := result{end: end, isExcused: q.isClosed, bus: q.bus}
	time.AfterFunc(0, func() { r.done(ended) })
}

// endWithoutResponse is the end of a request of which the owner has said nothing.
func (r *request) endWithoutResponse() consumer.End {
	if r.link == nil {
		return consumer.Unsent
	}
	return consumer.Unanswered
}

// nextCheckLocked returns the time until check has to look at a request. Its deadlines change with what
// is known of the bus.
func (q *requests) nextCheckLocked(r *request) time.Duration {
	send, response := q.bus.Deadlines(r.way, r.frame)
	age := time.Since(r.writtenAt)
	if age < send {
		response = send
	}
	return min(response-age, consumer.TypicalTimeout)
}

// check ends a request whose time is over. In an outage a Modbus TCP client gets its exception early.
func (q *requests) check(r *request) {
	isInOutage := q.isInOutage()
	q.mu.Lock()
	if q.findLocked(r.number) == nil {
		q.mu.Unlock()
		return
	}
	send, response := q.bus.Deadlines(r.way, r.frame)
	age := time.Since(r.writtenAt)
	isTooLateToSend := r.link == nil && age >= q.bus.Arrival(r.way, r.frame)
	isOver := age >= response || isTooLateToSend
	if r.way == consumer.Numbered && q.bus.AnswerWithin == 0 {
		isDisconnected := isInOutage && !q.isConnectedLocked()
		if isDisconnected || q.isStalledLocked() {
			isInOutage = true
			isOver = r.link == nil || age >= send || modbus.IsRead(r.frame) // a write must not follow its exception
		}
	}
	if !isOver {
		r.timer.Reset(q.nextCheckLocked(r))
		q.mu.Unlock()
		return
	}
	q.removeLocked(r)
	if isInOutage {
		q.lastEndedInOutage = max(q.lastEndedInOutage, r.number)
	}
	ended := result{end: r.endWithoutResponse(), isExcused: isInOutage, bus: q.bus}
	q.mu.Unlock()
	r.done(ended)
}

// isStalledLocked reports whether a path that was fast has fallen silent. The link takes 2 s to give it up,
// and libmodbus fails for ever after one answer that is later than its timeout. The clients of a Modbus TCP
// server wait longer.
func (q *requests) isStalledLocked() bool {
	expectsFastResponse := q.lastResponseWasFast && !q.bus.Server
	return expectsFastResponse && q.link != nil && q.link.Stalled() >= stallLimit
}

// cancelReads cancels the unsent reads of a client that has left.
func (q *requests) cancelReads(client uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, r := range slices.Clone(q.waiting) {
		if r.client == client && modbus.IsRead(r.frame) {
			q.cancelLocked(r) // without room it expires
		}
	}
}

// cancelLocked cancels a request, unless the owner has sent it. It returns false if the link has no room to
// tell the owner.
func (q *requests) cancelLocked(r *request) bool {
	r.isGivenUp = true
	r.mayResend = false
	if r.link == nil {
		q.endSoonLocked(r, consumer.Cancelled)
		return true
	}
	return r.link.OfferControl(session.Control{Kind: session.KindRequest, Replaces: r.number})
}

func (q *requests) isConnectedLocked() bool {
	if q.link == nil {
		return false
	}
	stats, connected := q.link.View()
	q.bus.RoundTrip = stats.RoundTrip
	return connected
}

func (q *requests) sendIfConnectedLocked() {
	if q.isConnectedLocked() {
		q.sendLocked()
	}
}

// arriveByLocked returns when a request must have reached the owner. A write also ages while this host is suspended.
func (q *requests) arriveByLocked(r *request) time.Time {
	within := q.bus.Arrival(r.way, r.frame)
	if !modbus.IsRead(r.frame) {
		within -= q.slept() - r.slept
	}
	return r.writtenAt.Add(within)
}

// sendLocked puts the requests into the link that it does not have yet, in their order.
func (q *requests) sendLocked() {
	for _, r := range q.waiting {
		if r.link != nil {
			continue
		}
		send, _ := q.bus.Deadlines(r.way, r.frame)
		arrival := q.bus.Arrival(r.way, r.frame)
		until := q.arriveByLocked(r)
		left := time.Until(until).Milliseconds()
		if left <= 0 {
			continue
		}
		var bits uint64
		if r.way == consumer.Numbered && q.bus.AnswerWithin == 0 {
			bits = session.RequestHurry
		}
		if !q.link.OfferControl(session.Control{
			Kind: session.KindRequest, Number: r.number, Frame: session.ModbusFrame(r.frame), Replaces: r.replaces, Client: r.client,
			Bits: bits, Millis: uint64(left), ClockMillis: uint64(max(until.Sub(q.ownerStart).Milliseconds(), 0)),
			Mask: uint64((send - arrival).Milliseconds()),
		}) {
			return // the next answer makes room
		}
		r.link = q.link
		r.ownerStart = q.ownerStart
	}
}

// handleAccept takes the owner's ACCEPT, before the link has its stream. The requests that wait go
// into the link now, so that Finish waits for them too.
func (q *requests) handleAccept(l *link.Link, a session.Accept) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.noteWait(a.WaitMillis)
	if !a.Modbus {
		q.mode.Store(modePlain)
	}
	for _, r := range slices.Clone(q.waiting) {
		isLostWithSession := r.link != nil && r.link != l
		if !a.Modbus || isLostWithSession {
			q.endSoonLocked(r, r.endWithoutResponse())
		}
	}
	if !a.Modbus {
		q.link = nil
		return
	}
	q.mode.Store(modeModbus)
	settings, _ := line.Parse(a.Line) // zero if the port has none
	q.link = l
	q.bus.Baud = int(settings.Baud)
	q.noteOwnerLocked(a.ClockMillis, a.BusMillis, a.BusBits)
	q.withdrawLocked()
	q.sendLocked()
}

// connected sends the requests that came since accepted.
func (q *requests) connected() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.sendIfConnectedLocked()
}

// noteOwnerLocked notes the owner's clock, and the timeout and the bits of its bus.
func (q *requests) noteOwnerLocked(clock, timeout, bits uint64) {
	q.ownerStart = time.Now().Add(-time.Duration(min(clock, uint64(session.MaxSince.Milliseconds()))) * time.Millisecond)
	q.bus.Timeout = time.Duration(min(timeout, uint64(session.MaxAnswerWithin.Milliseconds()))) * time.Millisecond
	q.bus.UnitZero = bits&session.BusUnitZero != 0
	q.bus.Server = bits&session.BusServer != 0
	q.bus.IsOldOwner = timeout == 0
}

// noteWait takes session.Accept.WaitMillis. It affects only the status.
func (q *requests) noteWait(millis uint64) {
	consumer.NotesOf(q.record).SetWait(time.Duration(min(millis, uint64(time.Hour.Milliseconds()))) * time.Millisecond)
}

// mayResendLocked reports whether a request that the owner has returned is sent again. Its deadline may
// have come from an old reading of the owner's clock. A later write with a better one must not be passed.
func (q *requests) mayResendLocked(r *request) bool {
	if !r.mayResend || time.Until(q.arriveByLocked(r)) <= time.Millisecond {
		return false
	}
	return !slices.ContainsFunc(q.waiting, func(later *request) bool {
		followsInSameClient := later.number > r.number && later.client == r.client
		isSentWrite := later.link != nil && !modbus.IsRead(later.frame)
		return followsInSameClient && isSentWrite && !later.ownerStart.Equal(r.ownerStart)
	})
}

// handleResponse takes a KindAnswer.
func (q *requests) handleResponse(c session.Control) {
	response := []byte(c.Frame)
	q.mu.Lock()
	q.noteOwnerLocked(c.ClockMillis, c.Millis, c.Mask)
	q.noteWait(c.WaitMillis)
	r := q.findLocked(c.Number)
	isOwn := c.Number >= q.first && c.Number <= q.last
	endedInOutage := c.Number <= q.lastEndedInOutage
	ended := result{end: consumer.Unanswered, isExcused: c.Bits&(session.AnswerDown|session.AnswerFinal) != 0, bus: q.bus}
	if len(response) > 0 {
		q.lastResponseWasFast = r != nil && time.Since(r.writtenAt) < consumer.TypicalTimeout
	}
	switch {
	case r == nil:
	case c.Bits&^session.AnswerDown == session.AnswerUnsent && q.mayResendLocked(r):
		r.link = nil
		r.mayResend = false
		r = nil
	case c.Bits&session.AnswerCancelled != 0:
		ended.end = consumer.Cancelled
	case c.Bits&session.AnswerUnsent != 0:
		ended.end = consumer.Unsent
	case modbus.IsFrame(response):
		ended.end = consumer.Answered
		ended.response = response
	case q.bus.IsBroadcast(r.frame):
		ended.end = consumer.Answered
	default:
		ended.isExcused = true // the unit has not answered
	}
	if r != nil {
		q.removeLocked(r)
	}
	q.withdrawLocked()
	q.sendIfConnectedLocked()
	q.mu.Unlock()
	switch {
	case r != nil:
		r.done(ended)
	case !isOwn, endedInOutage: // no setting helps against an outage
	case len(response) > 0:
		q.record.NoteLate(0)
	case ended.isExcused || c.Bits == 0:
		q.record.Excuse()
	}
}

// close ends all requests, and later ones at once.
func (q *requests) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.isClosed = true
	for _, r := range slices.Clone(q.waiting) {
		q.endSoonLocked(r, r.endWithoutResponse())
	}
}
