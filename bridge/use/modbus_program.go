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
	use    *Use
	write  func(answer []byte)
	began  time.Time
	client uint64
	isPTY  bool
	opens  func() int // how often the PTY is open; nil: not known

	mu        sync.Mutex
	splitter  modbus.Splitter
	handover  *consumer.Handover // nil: each answer is written whole
	timer     *time.Timer        // for the splitter and the handover; nil: not needed so far
	latest    *request
	waits     bool // for the answer to latest
	isOpen    bool // latest has not ended
	isMet     bool // the application has got the answer to latest
	wasUnmet  bool // it has gone on without an answer at least once
	hasGoneOn bool // it has written since latest
	flushed   bool // since latest
	sentTCP   bool // its last bytes have the form of Modbus TCP
	// lastWrite is when the application's latest bytes were read; zero: it has closed the port since. Unlike
	// request.asked it ignores backlogAge, because the close may have waited just as long.
	lastWrite time.Time
	// Requests that come before backlogEnd may have waited for backlogAge.
	backlogAge, backlogEnd time.Duration
}

// NewProgram returns a Program. write hands an answer to the application, and must not block.
func (u *Use) NewProgram(write func(answer []byte)) *Program {
	return &Program{use: u, write: write, began: time.Now(), client: clientNumber()}
}

// newOwnProgram returns the Program of Send. An answer_within of the user says how long it waits.
func (u *Use) newOwnProgram() *Program {
	p := u.NewProgram(func(answer []byte) { _, _ = u.to.TryWrite(answer) }) // a program without room reads no answers
	terminal, isPTY := u.to.(consumer.Terminal)
	if p.isPTY = isPTY; isPTY && u.AnswerWithin == 0 {
		p.handover = &consumer.Handover{Terminal: terminal, Write: p.write}
	}
	if counted, ok := u.to.(interface{ Opens() int }); ok {
		p.opens = counted.Opens
	}
	return p
}

// Send is Use.Send for this application.
func (p *Program) Send(b []byte) error {
	// Until an owner answers, the bytes go both ways. The owner of a bus ignores the plain ones.
	grant := p.use.requests.grant.Load()
	if grant != notGranted && len(b) > 0 {
		p.split(b)
	}
	if grant == granted {
		_, err := p.use.linkAfter(nil)
		return err
	}
	return p.use.sendBytes(b)
}

// Flush notes that the application has dropped its input: it waits for no answer any more.
func (p *Program) Flush() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.waits, p.flushed = false, true; p.handover != nil {
		p.handover.Flushed()
	}
}

// stop ends the handover, because the use is over.
func (p *Program) stop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.waits = false; p.handover != nil {
		p.handover.Stop()
	}
}

// End says that the application sends no more. Its last request then waits for no silence. End includes NoteClosed.
func (p *Program) End() {
	p.noteClosed()
	p.take(func(time.Duration) ([][]byte, int) { return p.splitter.End() })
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
	p.backlogAge, p.backlogEnd = max(p.backlogAge, d), time.Since(p.began)+backlogBegin
}

// split sends the requests in b. b is empty for a call of the timer.
func (p *Program) split(b []byte) {
	p.take(func(now time.Duration) ([][]byte, int) {
		if len(b) > 0 {
			p.backlogEnd = min(p.backlogEnd, now+backlogTime)
			p.lastWrite = time.Now()
			p.wroteLocked(now, b)
		}
		return p.splitter.Split(now, b)
	})
}

// wroteLocked notes that the application has begun its next request. If its last read had no answer, that
// shows how long it waits.
func (p *Program) wroteLocked(now time.Duration, b []byte) {
	_, _, size, _ := modbus.ParseTCP(b)
	p.sentTCP = size > 0 && modbus.BeginsWithRequest(b) == 0
	if p.handover != nil {
		p.handover.Wrote(now)
	}
	givesUp := p.latest != nil && !p.isMet && !p.hasGoneOn && modbus.IsRead(p.latest.frame)
	if p.waits, p.hasGoneOn = false, true; !givesUp || !p.use.IsModbus() {
		return
	}
	q, waited := p.use.requests, time.Since(p.latest.asked)
	switch _, deadline := q.known().Deadlines(p.latest.way, p.latest.frame); {
	case waited < consumer.Overlap:
		if p.isPTY && p.isOpen {
			q.record.NoteOverlap()
		}
	case p.handover != nil:
		p.handover.GaveUp(waited)
	case waited < deadline && !p.flushed:
		q.record.NoteImpatient(waited)
	}
}

// take calls find with mu held, and sends the requests that it returns.
func (p *Program) take(find func(now time.Duration) (frames [][]byte, dropped int)) {
	p.mu.Lock()
	now := time.Since(p.began)
	frames, dropped := find(now)
	for _, frame := range frames {
		p.askLocked(now, frame)
	}
	if _, unfinished := p.splitter.Deadline(); unfinished {
		p.waits = false // a newer request has begun
	}
	p.stepLocked(now)
	sentTCP := p.sentTCP && (dropped > 0 || len(frames) == 0 && p.splitter.IsStuck())
	p.mu.Unlock()
	if !p.use.IsModbus() {
		return
	}
	if sentTCP {
		p.use.requests.record.NoteWrongWay(consumer.Stream)
	}
	if dropped > 0 {
		p.use.requests.record.NoteNoRequest()
		p.use.noteNoRequest(uint64(dropped))
	}
}

func (p *Program) askLocked(now time.Duration, frame []byte) {
	r := &request{frame: frame, client: p.client, asked: p.began.Add(now)}
	r.isKept = p.lastWrite.IsZero() // the splitter has held it until after the close
	if now < p.backlogEnd {
		r.asked = r.asked.Add(-p.backlogAge)
	}
	if p.handover != nil {
		r.way = consumer.PTY
		p.handover.Asked(r.asked.Sub(p.began))
	}
	if p.latest != nil {
		r.replaces, p.wasUnmet = p.latest.number, p.wasUnmet || !p.isMet
	}
	// Once two programs both wait, they can take turns in reading each other's answers without any overlap.
	if p.wasUnmet && p.opens != nil && p.opens() > 1 && p.use.IsModbus() {
		p.use.requests.record.NoteOverlap()
	}
	r.done = func(ended result) { p.answer(r, ended) }
	p.latest, p.waits, p.isOpen, p.isMet, p.hasGoneOn, p.flushed = r, true, true, false, false, false
	p.use.requests.ask(r)
}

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

// answer takes the end of a request. It writes under mu, so that no newer request comes between the check
// and the write.
func (p *Program) answer(r *request, ended result) {
	p.mu.Lock()
	defer p.mu.Unlock()
	q, took := p.use.requests, time.Since(r.asked)
	if p.latest == r {
		p.isOpen = false
	}
	if ended.answer == nil {
		q.count(ended)
		return
	}
	done := func(isGiven bool) {
		if isGiven {
			p.isMet = true
		} else if ended.end = consumer.Late; took >= consumer.Overlap { // else the program did not want it
			q.record.NoteLate(took)
		}
		q.count(ended)
	}
	_, deadline := ended.bus.Deadlines(r.way, r.frame)
	switch asked := r.asked.Sub(p.began); {
	case !p.waits || p.latest != r || took >= deadline:
		done(false)
	case p.handover == nil:
		p.write(ended.answer)
		done(true)
	default:
		_, blind := ended.bus.Deadlines(consumer.Stream, r.frame)
		wire := ended.bus.WireTime(len(r.frame) + len(ended.answer))
		p.handover.Offer(consumer.Answer{Frame: ended.answer, Wire: wire, Until: asked + deadline, Blind: asked + blind, Done: done})
		p.stepLocked(time.Since(p.began))
	}
}

// noteNoRequest counts bytes of an application that were dropped.
func (u *Use) noteNoRequest(n uint64) {
	u.mu.Lock()
	u.ledger.count(n)
	u.mu.Unlock()
	u.observers.bytesLost(n)
	u.log.Warn("dropped bytes that are not a Modbus RTU request", "lost", n)
}

// PurgeAsked implements link.PurgeObserver.
func (s consumerSink) PurgeAsked() {
	s.use.program.Flush()
	s.use.gather.discard()
}
