package modbusclient

import (
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus/consumer"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/use/internal/requests"
)

// Program is one program on a Bus, which appears to have the bus to itself. It receives only the response to its latest
// request, and only while it is still waiting. It is safe for concurrent use.
type Program struct {
	bus       *Bus
	write     func(response []byte)
	began     time.Time
	client    uint64
	isPTY     bool
	openCount func() int // returns how many times the PTY is open; nil if that is unknown
	stalls    stallWatch

	mu                sync.Mutex
	splitter          modbus.Splitter
	handover          *consumer.Handover // if nil, each response is written whole
	timer             *time.Timer        // wakes the splitter and the handover; created when first needed
	latest            exchange
	hasMissedResponse bool // the program has sent a request without having received the previous response
	sentTCP           bool // the program's last write looked like Modbus TCP
	// lastWrite is when the program's latest bytes were read. It is zero if the program has closed the port since.
	// Unlike request.WrittenAt, it is not adjusted by lastWriteAge, because the close may have been delayed just as
	// long.
	lastWrite time.Time
	// lastWriteAge is the requestAge of those bytes at the time lastWrite.
	lastWriteAge time.Duration
}

// exchange is the state of a program's latest request. Each new request resets all fields.
type exchange struct {
	request             *requests.Request // nil until the program sends its first request
	isWaiting           bool              // the program still waits for the response
	isInFlight          bool              // the request has not ended yet
	gotResponse         bool              // the whole response was written to the program
	wroteAfterRequest   bool              // the program has written more bytes since the request
	flushedAfterRequest bool              // the program has flushed its input since the request
}

// NewProgram returns a Program. write delivers a response to the program, and must not block.
func (b *Bus) NewProgram(write func(response []byte)) *Program {
	return &Program{bus: b, write: write, began: time.Now(), client: requests.NewClientNumber()}
}

// NewProgramAt returns a Program that writes its responses to a Sink. On a PTY it gets a Handover, unless the user has
// set answer_within, which already says how long the program waits.
func (b *Bus) NewProgramAt(to link.Sink) *Program {
	p := b.NewProgram(func(response []byte) { _, _ = to.TryWrite(response) }) // a program with a full buffer is not reading
	terminal, isPTY := to.(consumer.Terminal)
	p.isPTY = isPTY
	if isPTY && b.config.AnswerWithin == 0 {
		p.handover = &consumer.Handover{Terminal: terminal, Write: p.write}
	}
	if counted, ok := to.(interface{ Opens() int }); ok {
		p.openCount = counted.Opens
	}
	return p
}

// Flush records that the program has flushed its input, and so no longer waits for a response.
func (p *Program) Flush() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.latest.isWaiting = false
	p.latest.flushedAfterRequest = true
	if p.handover != nil {
		p.handover.NoteFlush()
	}
}

// Stop ends the delivery of any response, because the use has ended.
func (p *Program) Stop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.latest.isWaiting = false
	if p.handover != nil {
		p.handover.Stop()
	}
}

// End records that the program will send nothing more. Its last request is then sent without waiting for silence.
// End also does everything that NoteClosed does.
func (p *Program) End() {
	p.NoteClosed()
	p.process(func(time.Duration) ([][]byte, int) { return p.splitter.End() })
}

// NoteClosed records that the program has just closed the port. If it has waited for 450 ms since its latest request,
// its unsent writes to a Modbus TCP server are cancelled. Otherwise they are kept.
func (p *Program) NoteClosed() {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.lastWrite.IsZero():
	case p.bus.mayHaveTimedOut(p.lastWrite):
		p.bus.Requests.AbandonWrites(p.client)
	default:
		p.bus.Requests.KeepWrites(p.client)
	}
	p.lastWrite = time.Time{}
}

// Split takes the program's next bytes, and sends the requests that are complete. requestAge is how much of their
// deadline has passed. b is empty when the timer calls it.
func (p *Program) Split(b []byte, requestAge time.Duration) {
	p.process(func(now time.Duration) ([][]byte, int) {
		if len(b) > 0 {
			p.lastWriteAge = requestAge
			p.lastWrite = time.Now()
			p.noteWriteLocked(now, b)
		}
		return p.splitter.Split(now, b)
	})
}

// noteWriteLocked records that the program has started its next request. If its previous read got no response, the
// time between the two reveals the program's timeout.
func (p *Program) noteWriteLocked(now time.Duration, b []byte) {
	_, _, size, _ := modbus.ParseTCP(b)
	p.sentTCP = size > 0 && modbus.BeginsWithRequest(b) == 0
	if p.handover != nil {
		p.handover.NoteWrite(now)
	}

	previous := p.latest.request
	isUnansweredRead := previous != nil && !p.latest.gotResponse && modbus.IsRead(previous.Frame)
	givesUpRead := isUnansweredRead && !p.latest.wroteAfterRequest
	p.latest.isWaiting = false
	p.latest.wroteAfterRequest = true
	if !givesUpRead || !p.bus.IsModbus() {
		return
	}

	q := p.bus.Requests
	waited := time.Since(previous.WrittenAt)
	_, deadline := q.CurrentBus().Deadlines(previous.Way, previous.Frame)
	switch {
	case waited < consumer.Overlap:
		if p.isPTY && p.latest.isInFlight {
			q.Record.NoteOverlap()
		}
	case p.handover != nil:
		p.handover.NoteTimeout(waited)
	case waited < deadline && !p.latest.flushedAfterRequest:
		q.Record.NoteImpatient(waited)
	}
}

// process calls find with mu held, sends the requests that find returns, and reports any dropped bytes.
func (p *Program) process(find func(now time.Duration) (frames [][]byte, dropped int)) {
	p.mu.Lock()
	now := time.Since(p.began)
	frames, dropped := find(now)
	for _, frame := range frames {
		p.submitLocked(now, frame)
	}
	if _, unfinished := p.splitter.Deadline(); unfinished {
		p.latest.isWaiting = false // the program has started a newer request
	}
	p.stepLocked(now)
	hasInvalidBytes := dropped > 0 || (len(frames) == 0 && p.splitter.IsStuck())
	sentTCP := p.sentTCP && hasInvalidBytes
	p.mu.Unlock()

	if !p.bus.IsModbus() {
		return
	}
	if sentTCP {
		p.bus.Requests.Record.NoteWrongWay(consumer.Stream)
	}
	if dropped > 0 {
		p.bus.Requests.Record.NoteNoRequest()
		p.bus.config.Port.CountInvalid(uint64(dropped))
	}
	p.bus.problems.check()
}

func (p *Program) submitLocked(now time.Duration, frame []byte) {
	r := &requests.Request{Frame: frame, Client: p.client, WrittenAt: p.began.Add(now - p.lastWriteAge)}
	r.IsKept = p.lastWrite.IsZero() // the program closed while the splitter was still holding this request
	if p.handover != nil {
		r.Way = consumer.PTY
		p.handover.NoteRequest(r.WrittenAt.Sub(p.began))
	}
	if p.latest.request != nil {
		r.Replaces = p.latest.request.Number
		p.hasMissedResponse = p.hasMissedResponse || !p.latest.gotResponse
	}
	// Two programs on one PTY can keep reading each other's responses without their requests ever overlapping. So a
	// missed response on a PTY that is open twice also counts as an overlap.
	if p.hasMissedResponse && p.isOpenTwice() && p.bus.IsModbus() {
		p.bus.Requests.Record.NoteOverlap()
	}
	r.Done = func(ended requests.Result) { p.handleResult(r, ended) }
	p.latest = exchange{request: r, isWaiting: true, isInFlight: true}
	p.bus.Requests.Submit(r)
	p.stalls.watch(p.bus.config.Port, p.bus.Requests.NoteOutage)
}

// isOpenTwice reports whether the PTY is known to be open more than once.
func (p *Program) isOpenTwice() bool { return p.openCount != nil && p.openCount() > 1 }

// stepLocked runs the handover, and sets the timer for the next deadline of the handover or the splitter.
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
		p.timer = time.AfterFunc(wake-now, func() { p.Split(nil, 0) })
	case wake != modbus.Never:
		p.timer.Reset(wake - now)
	case p.timer != nil:
		p.timer.Stop()
	}
}

// handleResult handles the end of a request, and delivers the response if the program is still waiting for it. It
// holds mu while it writes, so that no newer request can arrive between the check and the write.
func (p *Program) handleResult(r *requests.Request, ended requests.Result) {
	defer p.bus.problems.check()
	p.mu.Lock()
	defer p.mu.Unlock()

	q := p.bus.Requests
	took := time.Since(r.WrittenAt)
	if p.latest.request == r {
		p.latest.isInFlight = false
	}
	if ended.Response == nil {
		q.Count(ended)
		return
	}

	done := func(isDelivered bool) {
		if isDelivered {
			p.latest.gotResponse = true
		} else {
			ended.End = consumer.Late
			wasWanted := took >= consumer.Overlap // a program that moved on sooner did not want the response
			if wasWanted && !ended.SawOutage {
				q.Record.NoteLate(took)
			}
		}
		q.Count(ended)
	}

	_, deadline := ended.Bus.Deadlines(r.Way, r.Frame)
	switch asked := r.WrittenAt.Sub(p.began); {
	case !p.latest.isWaiting || p.latest.request != r || took >= deadline:
		done(false)
	case p.handover == nil:
		p.write(ended.Response)
		done(true)
	default:
		_, blind := ended.Bus.Deadlines(consumer.Stream, r.Frame)
		wire := ended.Bus.WireTime(len(r.Frame) + len(ended.Response))
		p.handover.Offer(consumer.Response{Frame: ended.Response, WireTime: wire, Until: asked + deadline, BlindUntil: asked + blind, Done: done})
		p.stepLocked(time.Since(p.began))
	}
}
