package dialogue

import (
	"bytes"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/age"
	"github.com/serialspan/serialspan/bridge/internal/habit"
	"github.com/serialspan/serialspan/bridge/internal/link"
)

// releasePoll is the interval at which a held poll checks whether it may be sent.
const releasePoll = 20 * time.Millisecond

// Port connects a Dialogue with the session and with the program.
type Port interface {
	// Link returns the link of the present session, or of the next one.
	Link() *link.Link
	// Send passes the program's bytes to that link. It may block.
	Send(p []byte, written age.Stamp) (unsent int, err error)
	// Deliver writes a late response to the program. It may block.
	Deliver(p []byte)
	// Dropped counts bytes that the Dialogue has dropped instead of sending them.
	Dropped(n int)
	// EndLongWait gives a command one hold time to reach the device. The Dialogue sends it next.
	EndLongWait()
	// HangUp hangs the program up.
	HangUp(why error)
}

// Config describes the program of a Dialogue. Only Port and Clock are required.
type Config struct {
	Port  Port
	Clock *age.Clock
	// Input is nil if the program's input is hidden, as on a socket. Terminal is set too if it is a PTY. Without a
	// Terminal, Send must be called within the program's write.
	Input    Input
	Terminal Terminal
	IsSocket bool
	// MayHangUp enables Port.HangUp and Port.EndLongWait, and lets a listener's session linger.
	MayHangUp bool
	// IsInteractive says that a person reads the responses, so none is held back or discarded.
	IsInteractive bool
}

// Memory is what the Dialogues of one attachment share. The zero value is ready, and it is safe for concurrent use.
type Memory struct {
	habit    habit.Habit
	asksOnce atomic.Bool // the last program sent one request, and then closed the port
}

// Dialogue follows one program; see the package comment. It is safe for concurrent use.
type Dialogue struct {
	config Config
	memory *Memory
	began  time.Time

	// unwritten is the number of bytes that Deliver has examined, but that the program had no room for. The link offers
	// them again. earlier holds bytes that must precede them, and only Deliver uses it.
	unwritten atomic.Int64
	earlier   []byte

	sending sync.Mutex // keeps the writes in order; lock it before mu

	mu         sync.Mutex
	program    program
	ledger     ledger
	rhythm     habit.Rhythm
	last       *exchange // the latest write
	held       *exchange // nil, or last if it is a poll that has yet to be sent
	abandoned  abandoned
	late       lateResponse
	unanswered int        // the number of writes that were sent since the device last sent anything
	dropped    int        // the bytes of replaced polls that Port.Dropped has yet to count
	link       *link.Link // that of the latest session
	lingers    bool       // the owner was asked to keep that session

	isShared      bool // other programs cause responses too
	isBoard       bool
	isInLongWait  bool
	isStopped     bool
	hadLateAtStop bool
	closedAt      time.Time
	loss          error // the reason for a hang-up

	timer     *time.Timer
	timerAt   time.Time // zero if the timer is not set
	checkedAt time.Time // see checkLinkLocked
	inspectAt time.Time // see inspectLocked
}

// New returns the Dialogue of a program that has just opened its port. The caller must call Stop.
func New(config Config, memory *Memory) *Dialogue {
	return &Dialogue{config: config, memory: memory, began: time.Now(), isShared: config.IsInteractive}
}

// clock converts a time for habit.Rhythm.
func (d *Dialogue) clock(t time.Time) time.Duration { return t.Sub(d.began) + 1 }

// SetShared records that several programs use the device, so that no response can be attributed.
func (d *Dialogue) SetShared() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.isShared = true
}

// SetBoard records whether the device is a development board, whose short absences lose nothing that matters.
func (d *Dialogue) SetBoard(is bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.isBoard = is
}

// BeginLongWait must be called before the hold time ends a session without a hang-up. Until SessionBegins, only the
// latest poll is kept.
func (d *Dialogue) BeginLongWait() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.isInLongWait = true
}

// Stop ends all timers and offers. Send still follows the writes, so that Save includes them.
func (d *Dialogue) Stop() {
	d.mu.Lock()
	if !d.isStopped {
		d.isStopped = true
		d.hadLateAtStop = len(d.late.data) > 0 && (d.late.handover == nil || d.late.handover.state != finished)
		d.late.cancel()
	}
	if d.timer != nil {
		d.timer.Stop()
	}
	dropped := d.takeDroppedLocked()
	d.mu.Unlock()
	d.countDropped(dropped)
}

// Flushed records that the program has flushed its input, and so no longer waits for a response.
func (d *Dialogue) Flushed() {
	d.unwritten.Store(0)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.program.hasFlushed = true
	d.late.cancel()
}

// Connecting must be called before a new stream is connected to the link. next is the offset that the owner expects.
func (d *Dialogue) Connecting(next uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.abandoned.withdraw(next)
}

// Send passes one write of the program on, now or later. Its results are those of Port.Send.
func (d *Dialogue) Send(p []byte, written age.Stamp) (unsent int, err error) {
	d.sending.Lock()
	defer d.sending.Unlock()

	// While this agent is paused or restarts, the requests of a Modbus program pile up in the kernel.
	if requests := habit.SplitRequests(p); len(requests) > 1 && written.Elapsed() >= shortestWait {
		for i, request := range requests {
			n, failure := d.send(request, written, i < len(requests)-1)
			unsent += n
			err = failure
		}
		return unsent, err
	}
	return d.send(p, written, false)
}

// send implements Send for one request. isGivenUp says that the program has sent another one since.
func (d *Dialogue) send(p []byte, written age.Stamp, isGivenUp bool) (unsent int, err error) {
	now := time.Now()
	r := d.newExchange(p, written, now)
	r.isGivenUp = isGivenUp

	d.mu.Lock()
	d.followLocked(r, now)
	earlier := d.held // a poll that the program has not waited for
	d.held = nil
	isHeld := earlier == nil && r.class == habit.Poll && r.syntax != habit.Unknown && (isGivenUp || d.holdsBackLocked(now))
	if isHeld {
		r.wasHeld = true
		d.held = r
		d.wakeLocked(now.Add(releasePoll))
	}
	d.mu.Unlock()

	if earlier != nil {
		_, _ = d.transmit(earlier, earlier.data) // an error also ends the next call
	}
	if isHeld {
		return 0, nil
	}
	return d.transmit(r, p)
}

func (d *Dialogue) newExchange(p []byte, written age.Stamp, now time.Time) *exchange {
	r := &exchange{size: len(p), stamp: written, at: now.Add(-written.Elapsed())}
	r.class, r.syntax = d.memory.habit.Classify(p)
	if len(p) <= habit.MaxRequest {
		r.data = bytes.Clone(p)
	}
	r.response = habit.NewResponse(r.syntax, r.data)
	return r
}

// followLocked makes r the latest write, and decides what has become of the one before.
func (d *Dialogue) followLocked(r *exchange, now time.Time) {
	before := d.last
	d.last = r
	r.isFirst = before == nil
	d.program.noteWrite()
	d.ledger.noteWrite(r)
	d.ledger.setup.noteWrite(r)
	r.endsLinger = d.lingers
	d.updateLingerLocked(now)
	if !d.inspectAt.IsZero() { // the program has been quicker than the check
		d.inspectAt = time.Time{}
		d.program.isPrompt = true
	}

	// A line from a talkative device may be an event instead of the response.
	if d.isShared || (r.syntax == habit.SCPI && d.program.talkative > 0) {
		r.syntax = habit.Unknown
	}
	if before == nil {
		return
	}

	wasWithheld := len(d.late.data) > 0 && (d.late.handover == nil || d.late.handover.state != finished)
	d.takeBackLocked(before)
	r.followsAnswer = before.isAnswered()
	switch gap := r.at.Sub(before.at); {
	case before.isAnswered():
		d.learnLocked(before)
		if wasWithheld {
			d.program.noteGivingUp(gap)
		} else if !before.isLate {
			d.program.notePause(r.at.Sub(before.lastByteAt))
		}
	case before.syntax == habit.Unknown:
		d.ledger.asksAgain = d.ledger.asksAgain || (before.class == habit.Repeat && r.class == habit.Repeat && gap >= shortestWait)
		if before.class == habit.Poll && r.syntax == habit.SCPI { // the program is ahead of its responses
			r.syntax = habit.Unknown
		}
	case before.isGivenUp || d.program.hasWaited(before, gap, d.memory.habit.ResponseTimes()):
		d.program.noteGivingUp(gap)
		d.abandonLocked(before, now)
	default:
		r.syntax = habit.Unknown
	}
}

// learnLocked records the response to r, which the program has left behind.
func (d *Dialogue) learnLocked(r *exchange) {
	if !r.isAnswered() || r.data == nil {
		return
	}

	d.memory.habit.NoteResponseTime(r.lastByteAt.Sub(r.sentAt))
	if r.syntax == habit.Unknown && r.class != habit.Poll {
		d.memory.habit.NoteResponse(r.data, r.sample)
		d.ledger.setup.noteResponse(r)
	}
}

func (d *Dialogue) abandonLocked(r *exchange, now time.Time) {
	switch {
	case r == d.held:
		d.held = nil
		d.dropped += r.size
	case r.link != nil:
		r.isAcked()
		d.abandoned.prune(now, d.memory.habit.ResponseTimes())
		d.abandoned.add(r)
	}
}

func (d *Dialogue) holdsBackLocked(now time.Time) bool {
	if d.isInLongWait {
		return d.config.MayHangUp // otherwise the use discards all writes
	}
	return !d.abandoned.isEmpty() && d.abandoned.holdsBack(now, d.memory.habit.ResponseTimes())
}

// transmit passes r to the link. In a long wait, it drops what the program will ask for again. The caller holds sending.
func (d *Dialogue) transmit(r *exchange, p []byte) (unsent int, err error) {
	d.mu.Lock()
	isDropped := d.isInLongWait && (r.class != habit.Command || !d.config.MayHangUp)
	endsLongWait := !isDropped && r.class == habit.Command && (d.isInLongWait || r.endsLinger)
	if isDropped {
		d.oweLocked(r)
	}
	dropped := d.takeDroppedLocked()
	d.mu.Unlock()

	d.countDropped(dropped)
	if isDropped && d.config.MayHangUp {
		d.config.Port.Dropped(len(p))
		return 0, nil
	}
	if endsLongWait {
		d.config.Port.EndLongWait()
	}
	if !isDropped {
		d.noteSending(r, d.config.Port.Link())
	}
	return d.config.Port.Send(p, r.stamp)
}

// noteSending records where r is about to be sent. Its response may arrive before Port.Send returns.
func (d *Dialogue) noteSending(r *exchange, l *link.Link) {
	progress := l.Progress()
	d.mu.Lock()
	defer d.mu.Unlock()

	r.link = l
	r.end = progress.Sent + uint64(r.size)
	r.resumed = progress.Resumed
	r.sentAt = time.Now()
	d.unanswered++
	d.abandoned.noteSent(r)
	d.ledger.noteSent(r)
	if r.syntax != habit.Unknown {
		d.wakeLocked(r.sentAt.Add(shortestWait))
	}
}

// Discarded must be called if Port.Send has discarded a write, because a long wait had just begun.
func (d *Dialogue) Discarded() {
	d.mu.Lock()
	defer d.mu.Unlock()

	r := d.last
	if r == nil || r.link == nil {
		return
	}
	r.link = nil
	d.oweLocked(r)
	if r == d.ledger.command {
		d.ledger.command = nil
		d.hangUpLocked(errCommandLost)
	}
}

func (d *Dialogue) takeDroppedLocked() (n int) {
	n, d.dropped = d.dropped, 0
	return n
}

func (d *Dialogue) countDropped(n int) {
	if n > 0 {
		d.config.Port.Dropped(n)
	}
}

// Release sends the held poll at once, because a control or the program's close must follow it.
func (d *Dialogue) Release() { d.release(true) }

func (d *Dialogue) release(isForced bool) {
	d.mu.Lock()
	isDue := d.held != nil
	d.mu.Unlock()
	if !isDue { // so that no caller waits for a blocked Send
		return
	}

	d.sending.Lock()
	defer d.sending.Unlock()
	d.mu.Lock()
	r, now := d.held, time.Now()
	switch {
	case r == nil || d.isStopped:
		r = nil
	case d.isInLongWait && d.closedAt.IsZero(): // SessionBegins sets the timer
		r.outlivedHold = true
		r = nil
	case !isForced && d.holdsBackLocked(now):
		r = nil
		d.wakeLocked(now.Add(releasePoll))
	default:
		d.held = nil
	}
	d.mu.Unlock()

	if r != nil {
		_, _ = d.transmit(r, r.data) // if the use has ended, so has the program's port
	}
}

// Deliver passes the device's bytes to the program with write, apart from the responses that it must not get now. It
// returns how many bytes of p are dealt with. Calls must not overlap.
func (d *Dialogue) Deliver(p []byte, write func([]byte) (int, error)) (done int, err error) {
	for done < len(p) && err == nil {
		rest := p[done:]
		if n := int(d.unwritten.Load()); n > 0 {
			rest = rest[:min(n, len(rest))]
		} else {
			out := d.receive(rest)
			kept := min(len(out), len(rest))
			d.earlier = append(d.earlier, out[:len(out)-kept]...)
			done += len(rest) - kept
			rest = rest[len(rest)-kept:]
		}

		var n int
		if len(d.earlier) > 0 {
			n, err = write(d.earlier)
			d.earlier = d.earlier[n:]
			n = 0
		}
		if len(d.earlier) == 0 && len(rest) > 0 && err == nil {
			n, err = write(rest)
		}

		done += n
		d.unwritten.Store(max(d.unwritten.Load(), int64(len(rest))) - int64(n))
		if n < len(rest) {
			break
		}
	}
	return done, err
}

// receive records the device's bytes, and returns those to deliver now. See abandoned.discard for the result.
func (d *Dialogue) receive(p []byte) []byte {
	now := time.Now()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.isStopped {
		return p
	}

	d.rhythm.Add(d.clock(now))
	d.updateLingerLocked(now)
	d.ledger.setup.noteReceived(p)
	if !d.abandoned.isEmpty() {
		d.abandoned.prune(now, d.memory.habit.ResponseTimes())
		if p = d.abandoned.discard(p, now); len(p) == 0 {
			return nil
		}
	}

	d.unanswered = 0
	switch r := d.last; {
	case r == nil || r.link == nil:
	case r.syntax == habit.Unknown:
		r.add(p, now)
		if now.Sub(r.firstByteAt) >= responseLength {
			d.noteUnaskedLocked(p)
		}
	case r.isComplete:
		d.noteUnaskedLocked(p)
	default:
		return d.receiveResponseLocked(r, p, now)
	}
	return d.releaseLateLocked(p)
}

// noteUnaskedLocked records bytes that follow a complete response. An empty line or a glitch says nothing.
func (d *Dialogue) noteUnaskedLocked(p []byte) {
	if len(bytes.Trim(p, "\r\n\x00")) > 0 {
		d.ledger.setup.hearsUnasked = true
		d.program.talkative = quietExchanges
	}
}

// wakeLocked makes the timer fire at the given time or earlier. A needless tick is cheaper than a reset for each write.
func (d *Dialogue) wakeLocked(at time.Time) {
	if d.isStopped || (!d.timerAt.IsZero() && !at.Before(d.timerAt)) {
		return
	}

	d.timerAt = at
	if d.timer == nil {
		d.timer = time.AfterFunc(time.Until(at), d.tick)
	} else {
		d.timer.Reset(time.Until(at))
	}
}

// tick does everything that is due. Each step sets the timer if it has more to do.
func (d *Dialogue) tick() {
	d.mu.Lock()
	d.timerAt = time.Time{}
	if d.isStopped {
		d.mu.Unlock()
		return
	}

	now := time.Now()
	d.checkLinkLocked(now)
	d.inspectLocked(now)
	response := d.stepLateLocked(now)
	d.checkLedgerLocked(now)
	loss := d.loss
	d.mu.Unlock()

	switch {
	case loss != nil:
		d.config.Port.HangUp(loss)
	case len(response) > 0:
		d.config.Port.Deliver(response)
	default:
		d.release(false)
	}
}
