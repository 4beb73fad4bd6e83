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

// maxRequests limits the number of requests that are waiting for a response. The owner's queue has the same limit.
const maxRequests = 256

// stallLimit is how long the owner may leave a request unacknowledged before that counts as an outage.
const stallLimit = 700 * time.Millisecond

// The values of requests.mode.
const (
	modeUnknown = iota // no owner has accepted the use yet
	modeModbus         // the device is a Modbus bus
	modePlain
)

// newClientNumber returns a random, non-zero number for request.client.
func newClientNumber() uint64 { return uint64(rand.Uint32()) + 1 }

// requests tracks the outstanding Modbus requests of a use. A request is passed to the link only while there is a
// stream. It is passed at most once, unless the owner returns it unsent.
type requests struct {
	record     *consumer.Record
	isInOutage func() bool          // reports whether the use has no stream or its device is unavailable; locks Use.mu
	slept      func() time.Duration // see Config.Slept
	mode       atomic.Int32         // set from the latest ACCEPT; only changed while mu is held

	mu           sync.Mutex
	first, last  uint64 // range of the request numbers that this process has used
	lastInOutage uint64 // highest number of a request that an outage has held up
	waiting      []*request
	link         *link.Link // the link for which the latest ACCEPT was received
	bus          consumer.Bus
	// ownerStart estimates when the owner's clock was at 0. Network delay can only make the estimate too late. So a
	// deadline that is converted to the owner's clock can be too early, but never too late.
	ownerStart          time.Time
	lastResponseWasFast bool // the last response arrived within consumer.TypicalTimeout
	isClosed            bool
}

// request is an outstanding Modbus request.
type request struct {
	frame     []byte
	way       consumer.Way
	client    uint64
	replaces  uint64       // number of the program's previous request, or 0
	writtenAt time.Time    // the earliest time at which the program may have sent the request
	done      func(result) // called exactly once, with no lock held
	// followsTimeout says that a Modbus TCP client may have timed out before it sent this request.
	followsTimeout bool

	number     uint64
	slept      time.Duration // for a write: the result of requests.slept at submission
	timer      *time.Timer
	link       *link.Link // the link that the request was passed to; nil before that
	ownerStart time.Time  // requests.ownerStart at the time when the request was passed to link
	mayResend  bool       // the request may be sent again if the owner returns it unsent
	isGivenUp  bool       // the program has replaced the request or has disconnected
	isReplaced bool       // a later request takes the place of this one, if this one is still unsent

	// These fields control the withdrawal of writes; see withdrawLocked.
	retries     uint64 // number of the write that this request must replace, or 0
	isAbandoned bool   // the write must be cancelled
	isKept      bool   // the program closed without waiting for a response, so the write is never abandoned
}

// result describes how a request ended.
type result struct {
	end       consumer.End
	response  []byte // nil if there is no response, as for a broadcast
	isExcused bool   // the failure is due to an outage, or to a cause that the owner reports itself
	sawOutage bool   // an outage has held up the request or its response, so no timeout would have helped
	bus       consumer.Bus
}

func newRequests(o Options, slept func() time.Duration, isInOutage func() bool) *requests {
	first := rand.Uint64()>>33 + 1 // random, because a resumed session may deliver responses for the previous process
	q := &requests{record: o.ModbusRecord, isInOutage: isInOutage, slept: slept, first: first, last: first - 1, bus: consumer.Bus{AnswerWithin: o.AnswerWithin}}
	if q.record == nil {
		q.record = new(consumer.Record)
	}
	return q
}

// count adds a result to the record, unless the device is not a Modbus bus. Data for other devices may look like
// requests by chance.
func (q *requests) count(r result) {
	if q.mode.Load() == modePlain {
		return
	}
	q.record.Count(r.end)
	if r.isExcused || r.sawOutage {
		q.record.Excuse()
	}
}

// noteOutage records that an outage is holding up all requests so far.
func (q *requests) noteOutage() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.lastInOutage = q.last
}

// currentBus returns the bus settings as they are currently known.
func (q *requests) currentBus() consumer.Bus {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.bus
}

// submit assigns a number to a request, queues it, and sends it if there is a stream.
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
		q.endSoonLocked(q.waiting[at], consumer.Unanswered) // an owner with version 0.2.0 does not confirm cancellations
	}

	r.timer = time.AfterFunc(q.nextCheckLocked(r), func() { q.check(r) })
	q.waiting = append(q.waiting, r)
	if q.isClosed || q.mode.Load() == modePlain || len(q.waiting) > maxRequests {
		q.endSoonLocked(r, consumer.Unsent)
	}

	q.withdrawLocked()
	q.sendIfConnectedLocked()
}

// replaceLocked gives up the request that r replaces, if that request is a read, or an identical write that is not a
// broadcast. The owner does the same when r arrives.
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
		r.replaces = old.replaces // the owner may still have the request before old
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

// endSoonLocked ends a request without a response. It calls r.done on another goroutine, because the caller may hold
// the lock of the request's Program.
func (q *requests) endSoonLocked(r *request, end consumer.End) {
	q.removeLocked(r)
	ended := result{end: end, isExcused: q.isClosed, sawOutage: r.number <= q.lastInOutage, bus: q.bus}
	time.AfterFunc(0, func() { r.done(ended) })
}

// endWithoutResponse returns the outcome of a request about which the owner has reported nothing.
func (r *request) endWithoutResponse() consumer.End {
	if r.link == nil {
		return consumer.Unsent
	}
	return consumer.Unanswered
}

// nextCheckLocked returns the time until check must run for a request. The wait is limited, because the deadlines
// change when the bus settings do.
func (q *requests) nextCheckLocked(r *request) time.Duration {
	send, response := q.bus.Deadlines(r.way, r.frame)
	age := time.Since(r.writtenAt)
	if age < send {
		response = send
	}
	return min(response-age, consumer.TypicalTimeout)
}

// check ends a request whose deadline has passed. During an outage, a Modbus TCP client gets its exception early.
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
			// A write that the owner may still send keeps waiting, because it must not be executed after the client
			// has received an exception.
			isOver = r.link == nil || age >= send || modbus.IsRead(r.frame)
		}
	}
	if !isOver {
		r.timer.Reset(q.nextCheckLocked(r))
		q.mu.Unlock()
		return
	}

	q.removeLocked(r)
	if isInOutage {
		q.lastInOutage = max(q.lastInOutage, r.number)
	}
	ended := result{end: r.endWithoutResponse(), sawOutage: r.number <= q.lastInOutage, bus: q.bus}
	q.mu.Unlock()
	r.done(ended)
}

// isStalledLocked reports whether a path that used to be fast has gone silent. The link needs 2 s to detect that,
// which is too long: after one response that is later than its timeout, libmodbus fails permanently. This does not
// apply to a Modbus TCP server, whose clients have longer timeouts.
func (q *requests) isStalledLocked() bool {
	expectsFastResponse := q.lastResponseWasFast && !q.bus.Server
	return expectsFastResponse && q.link != nil && q.link.Stalled() >= stallLimit
}

// cancelReads cancels the unsent reads of a client that has disconnected.
func (q *requests) cancelReads(client uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, r := range slices.Clone(q.waiting) {
		if r.client == client && modbus.IsRead(r.frame) {
			q.cancelLocked(r) // if the link has no room for the cancellation, the read simply expires
		}
	}
}

// cancelLocked cancels a request, unless the owner has already sent it to the device. It returns false if the link
// has no room for the cancellation.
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

// sendLocked passes the requests that have not been sent yet to the link, in order.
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
			return // the link is full; the next response makes room and retries
		}
		r.link = q.link
		r.ownerStart = q.ownerStart
	}
}

// handleAccept handles the owner's ACCEPT, before the link gets its stream. Queued requests are passed to the link
// now, so that Finish waits for them too.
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

// connected sends the requests that were submitted since handleAccept. It is called once the link has its stream.
func (q *requests) connected() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.sendIfConnectedLocked()
}

// noteOwnerLocked records the owner's clock, and the timeout and flags of its bus. clock and timeout are in
// milliseconds.
func (q *requests) noteOwnerLocked(clock, timeout, bits uint64) {
	q.ownerStart = time.Now().Add(-time.Duration(min(clock, uint64(session.MaxSince.Milliseconds()))) * time.Millisecond)
	q.bus.Timeout = time.Duration(min(timeout, uint64(session.MaxAnswerWithin.Milliseconds()))) * time.Millisecond
	q.bus.UnitZero = bits&session.BusUnitZero != 0
	q.bus.Server = bits&session.BusServer != 0
	q.bus.IsOldOwner = timeout == 0
}

// noteWait records the time left in the owner's waiting period, from session.Accept.WaitMillis. It only affects the
// status.
func (q *requests) noteWait(millis uint64) {
	consumer.NotesOf(q.record).SetWait(time.Duration(min(millis, uint64(time.Hour.Milliseconds()))) * time.Millisecond)
}

// mayResendLocked reports whether to resend a request that the owner has returned unsent. Its deadline may have been
// too early, because it was based on an old reading of the owner's clock.
//
// The request is not resent if a later write from the same client was sent with a different reading. That write may
// be executed first, which would change the order.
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

// handleResponse handles a session.KindAnswer control from the owner.
func (q *requests) handleResponse(c session.Control) {
	response := []byte(c.Frame)
	q.mu.Lock()
	earlierStart := q.ownerStart
	q.noteOwnerLocked(c.ClockMillis, c.Millis, c.Mask)
	if c.ClockMillis > 0 && q.ownerStart.Sub(earlierStart) >= minStall { // this response took that much longer than the last one
		q.lastInOutage = q.last
	}
	q.noteWait(c.WaitMillis)

	r := q.findLocked(c.Number)
	isOwn := c.Number >= q.first && c.Number <= q.last
	ended := result{end: consumer.Unanswered, isExcused: c.Bits&(session.AnswerDown|session.AnswerFinal) != 0, bus: q.bus}
	ended.sawOutage = c.Number <= q.lastInOutage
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
		ended.isExcused = true // the unit did not respond, which the owner reports itself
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
	case !isOwn, ended.sawOutage: // not noted as late: it is not our request, or no setting would have helped
	case len(response) > 0:
		q.record.NoteLate(0)
	case ended.isExcused || c.Bits == 0:
		q.record.Excuse()
	}
}

// close ends all outstanding requests. Requests that are submitted later end immediately.
func (q *requests) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.isClosed = true
	for _, r := range slices.Clone(q.waiting) {
		q.endSoonLocked(r, r.endWithoutResponse())
	}
}
