package use

import (
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/modbus"
	"github.com/serialspan/serialspan/bridge/internal/modbus/consumer"
)

// Bytes that waited for their reader begin to come within backlogBegin, and come within backlogTime.
const (
	backlogBegin = time.Second
	backlogTime  = 50 * time.Millisecond
)

// Program is one application of a use. If the device is a Modbus bus, the application has a bus of
// its own: it gets the answer to its latest request while it waits for that, and no other
// byte. Use.Send has a Program already; a use that several applications share needs one for each.
// It is safe for concurrent use.
type Program struct {
	use       *Use
	write     func(response []byte)
	began     time.Time
	client    uint64
	isPTY     bool
	openCount func() int // how often the PTY is open; nil: not known

	mu                sync.Mutex
	splitter          modbus.Splitter
	handover          *consumer.Handover // nil: each answer is written whole
	timer             *time.Timer        // for the splitter and the handover; nil: not needed so far
	latest            exchange
	hasMissedResponse bool // it has gone on without an answer at least once
	sentTCP           bool // its last bytes have the form of Modbus TCP
	// lastWrite is when the application's latest bytes were read; zero: it has closed the port since. Unlike
	// request.asked it ignores backlogAge, because the close may have waited just as long.
	lastWrite time.Time
	// Requests that come before backlogEnd may have waited for backlogAge.
	backlogAge, backlogEnd time.Duration
}

// exchange is the state of a program's latest request. Each new request resets all fields.
type exchange struct {
	request             *request // nil until the program sends its first request
	isWaiting           bool     // the program still waits for the response
	isInFlight          bool     // the request has not ended yet
	gotResponse         bool     // the whole response was written to the program
	wroteAfterRequest   bool     // the program has written more bytes since the request
	flushedAfterRequest bool     // the program has flushed its input since the request
}

// NewProgram returns a Program. write hands an answer to the application, and must not block.
func (u *Use) NewProgram(write func(response []byte)) *Program {
	return &Program{use: u, write: write, began: time.Now(), client: newClientNumber()}
}

// newOwnProgram returns the Program of Send. An answer_within of the user says how long it waits.
func (u *Use) newOwnProgram() *Program {
	p := u.NewProgram(func(response []byte) { _, _ = u.programSink.TryWrite(response) }) // a program without room reads no answers
	terminal, isPTY := u.programSink.(consumer.Terminal)
	p.isPTY = isPTY
	if isPTY && u.AnswerWithin == 0 {
		p.handover = &consumer.Handover{Terminal: terminal, Write: p.write}
	}
	if counted, ok := u.programSink.(interface{ Opens() int }); ok {
		p.openCount = counted.Opens
	}
	return p
}

// Send is Use.Send for this application.
func (p *Program) Send(b []byte) error {
	// Until an owner answers, the bytes go both ways. The owner of a bus ignores the plain ones.
	mode := p.use.requests.mode.Load()
	if mode != modePlain && len(b) > 0 {
		p.split(b)
	}
	if mode == modeModbus {
		_, err := p.use.linkAfter(nil)
		return err
	}
	return p.use.sendBytes(b)
}

// Flush notes that the application has dropped its input: it waits for no answer any more.
func (p *Program) Flush() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.latest.isWaiting = false
	p.latest.flushedAfterRequest = true
	if p.handover != nil {
		p.handover.NoteFlush()
	}
}

// stop ends the handover, because the use is over.
func (p *Program) stop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.latest.isWaiting = false
	if p.handover != nil {
		p.handover.Stop()
	}
}

// End says that the application sends no more. Its last request then waits for no silence. End includes NoteClosed.
func (p *Program) End() {
	p.noteClosed()
	p.process(func(time.Duration) ([][]byte, int) { return p.splitter.End() })
}

// NoteClosed says that the application of u has just closed the port. If it has waited for 450 ms since its latest
// request, its unsent writes to a Modbus TCP server are cancelled. Otherwise they are kept. Finish does the same, so
// only a caller that does not finish the use at once needs NoteClosed.
func NoteClosed(u *Use) { u.program.noteClosed() }

func (p *Program) noteClosed() {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.lastWrite.IsZero():
	case mayHaveTimedOut(p.use, p.lastWrite):
		p.use.requests.abandonWrites(p.client)
	default:
		p.use.requests.keepWrites(p.client)
	}
	p.lastWrite = time.Time{}
}

// NoteUnread says that nobody has read the application for this time, until now. The Modbus requests
// that waited meanwhile count as that old. Call it before Send.
func (u *Use) NoteUnread(d time.Duration) {
	p := u.program
	p.mu.Lock()
	defer p.mu.Unlock()
	p.backlogAge = max(p.backlogAge, d)
	p.backlogEnd = time.Since(p.began) + backlogBegin
}

// split sends the requests in b. b is empty for a call of the timer.
func (p *Program) split(b []byte) {
	p.process(func(now time.Duration) ([][]byte, int) {
		if len(b) > 0 {
			p.backlogEnd = min(p.backlogEnd, now+backlogTime)
			p.lastWrite = time.Now()
			p.noteWriteLocked(now, b)
		}
		return p.splitter.Split(now, b)
	})
}

// noteWriteLocked notes that the application has begun its next request. If its last read had no answer, that
// shows how long it waits.
func (p *Program) noteWriteLocked(now time.Duration, b []byte) {
	_, _, size, _ := modbus.ParseTCP(b)
	p.sentTCP = size > 0 && modbus.BeginsWithRequest(b) == 0
	if p.handover != nil {
		p.handover.NoteWrite(now)
	}
	previous := p.latest.request
	isUnansweredRead := previous != nil && !p.latest.gotResponse && modbus.IsRead(previous.frame)
	givesUpRead := isUnansweredRead && !p.latest.wroteAfterRequest
	p.latest.isWaiting = false
	p.latest.wroteAfterRequest = true
	if !givesUpRead || !p.use.IsModbus() {
		return
	}
	q := p.use.requests
	waited := time.Since(previous.writtenAt)
	_, deadline := q.currentBus().Deadlines(previous.way, previous.frame)
	switch {
	case waited < consumer.Overlap:
		if p.isPTY && p.latest.isInFlight {
			q.record.NoteOverlap()
		}
	case p.handover != nil:
		p.handover.NoteTimeout(waited)
	case waited < deadline && !p.latest.flushedAfterRequest:
		q.record.NoteImpatient(waited)
	}
}

// process calls find with mu held, and sends the requests that it returns.
func (p *Program) process(find func(now time.Duration) (frames [][]byte, dropped int)) {
	p.mu.Lock()
	now := time.Since(p.began)
	frames, dropped := find(now)
	for _, frame := range frames {
		p.submitLocked(now, frame)
	}
	if _, unfinished := p.splitter.Deadline(); unfinished {
		p.latest.isWaiting = false // a newer request has begun
	}
	p.stepLocked(now)
	hasInvalidBytes := dropped > 0 || (len(frames) == 0 && p.splitter.IsStuck())
	sentTCP := p.sentTCP && hasInvalidBytes
	p.mu.Unlock()
	if !p.use.IsModbus() {
		return
	}
	if sentTCP {
		p.use.requests.record.NoteWrongWay(consumer.Stream)
	}
	if dropped > 0 {
		p.use.requests.record.NoteNoRequest()
		p.use.noteInvalidBytes(uint64(dropped))
	}
}

func (p *Program) submitLocked(now time.Duration, frame []byte) {
	r := &request{frame: frame, client: p.client, writtenAt: p.began.Add(now)}
	r.isKept = p.lastWrite.IsZero() // the splitter has held it until after the close
	if now < p.backlogEnd {
		r.writtenAt = r.writtenAt.Add(-p.backlogAge)
	}
	if p.handover != nil {
		r.way = consumer.PTY
		p.handover.NoteRequest(r.writtenAt.Sub(p.began))
	}
	if p.latest.request != nil {
		r.replaces = p.latest.request.number
		p.hasMissedResponse = p.hasMissedResponse || !p.latest.gotResponse
	}
	// Once two programs both wait, they can take turns in reading each other's answers without any overlap.
	if p.hasMissedResponse && p.isOpenTwice() && p.use.IsModbus() {
		p.use.requests.record.NoteOverlap()
	}
	r.done = func(ended result) { p.handleResult(r, ended) }
	p.latest = exchange{request: r, isWaiting: true, isInFlight: true}
	p.use.requests.submit(r)
}

// isOpenTwice reports whether the PTY is known to be open more than once.
func (p *Program) isOpenTwice() bool { return p.openCount != nil && p.openCount() > 1 }

// stepLocked lets the handover look at the PTY, and sets the timer.
func (p *Program) stepLocked(now time.Duration) {
	wake := modbus.Never
	if p.handover != nil {
		wake = p.handover.Step(now)
	}
	if at, unfinished := p.splitter.Deadline(); unfinished {
		wake = min(wake, at)
	}
	switch {
	case wake != modbus.Never && p.timer == nil:
		p.timer = time.AfterFunc(wake-now, func() { p.split(nil) })
	case wake != modbus.Never:
		p.timer.Reset(wake - now)
	case p.timer != nil:
		p.timer.Stop()
	}
}

// handleResult takes the end of a request. It writes under mu, so that no newer request comes between the check
// and the write.
func (p *Program) handleResult(r *request, ended result) {
	p.mu.Lock()
	defer p.mu.Unlock()
	q := p.use.requests
	took := time.Since(r.writtenAt)
	if p.latest.request == r {
		p.latest.isInFlight = false
	}
	if ended.response == nil {
		q.count(ended)
		return
	}
	done := func(isDelivered bool) {
		if isDelivered {
			p.latest.gotResponse = true
		} else {
			ended.end = consumer.Late
			if took >= consumer.Overlap { // else the program did not want it
				q.record.NoteLate(took)
			}
		}
		q.count(ended)
	}
	_, deadline := ended.bus.Deadlines(r.way, r.frame)
	switch asked := r.writtenAt.Sub(p.began); {
	case !p.latest.isWaiting || p.latest.request != r || took >= deadline:
		done(false)
	case p.handover == nil:
		p.write(ended.response)
		done(true)
	default:
		_, blind := ended.bus.Deadlines(consumer.Stream, r.frame)
		wire := ended.bus.WireTime(len(r.frame) + len(ended.response))
		p.handover.Offer(consumer.Response{Frame: ended.response, WireTime: wire, Until: asked + deadline, BlindUntil: asked + blind, Done: done})
		p.stepLocked(time.Since(p.began))
	}
}

// noteInvalidBytes counts bytes of an application that were dropped.
func (u *Use) noteInvalidBytes(n uint64) {
	u.mu.Lock()
	u.counters.countGap(n)
	u.mu.Unlock()
	u.observers.bytesLost(n)
	u.log.Warn("dropped bytes that are not a Modbus RTU request", "lost", n)
}

// PurgeAsked implements link.PurgeObserver.
func (s consumerSink) PurgeAsked() {
	s.use.program.Flush()
	s.use.gather.discard()
}
