package device

import (
	"log/slog"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/slot"
	"github.com/serialspan/serialspan/bridge/internal/standstill"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/zwave"
)

// maxAnswers bounds the answers that wait for the driver, in bytes. Further answers are
// dropped: a stick without an answer repeats its frame.
const maxAnswers = 4096

// assistant is the role of a writer for which the owner answers a Z-Wave stick (session.Open.Assist).
// Frames of the consumer go through the writer, and answers through a slot.Writer of their own: so
// neither is written into the middle of the other.
type assistant struct {
	*writer
	kind     session.Assist
	answerTo *slot.Writer

	mu        sync.Mutex
	stick     zwave.Stick
	sleepStep func() time.Duration // see standstill.SleepSteps
	timer     *time.Timer          // for zwave.Stick.Tick
	answers   []byte               // which the driver did not take at once
	writing   bool                 // flush is under way
	stopped   bool                 // stop was called
	flushes   sync.WaitGroup       // Add under mu, unless stopped
}

func newAssistant(w *writer, kind session.Assist) *assistant {
	a := &assistant{writer: w, kind: kind, answerTo: w.slot.NewWriter(), sleepStep: standstill.SleepSteps(w.config.Slept)}
	a.stick.Repeats = kind == session.AssistBoth
	a.timer = time.AfterFunc(time.Hour, a.tick)
	a.timer.Stop()
	return a
}

func (a *assistant) now() time.Duration { return time.Since(a.lease.began) }

func (a *assistant) start(open session.Open, log *slog.Logger) {
	a.lease.link.SetMaxStale(0) // bytes that it has acknowledged must arrive
	a.writer.start(open, log)
}

func (a *assistant) accept(_ session.Open, accept *session.Accept) { accept.Assist = a.kind }

func (a *assistant) leastHold() time.Duration { return session.AssistHold }

// whyUnfit: beside other writers it could not tell whose frame the stick answers.
func (a *assistant) whyUnfit(w *Want) string {
	if !w.isModbus() && w.isShared() {
		return "the device's rule now shares it"
	}
	return a.writer.whyUnfit(w)
}

func (a *assistant) fromDevice(p []byte) { a.writer.fromDevice(a.fromStick(p)) }

// TryWrite takes nothing, so that all bytes pass Write.
func (a *assistant) TryWrite([]byte) (int, error) { return 0, nil }

func (a *assistant) Write(p []byte) (int, error) {
	a.portManager.awaitRedial() // without a port the assistant makes the program's command fail
	if n, err := a.writer.Write(a.fromConsumer(p)); err != nil {
		return min(n, len(p)), err
	}
	return len(p), nil
}

// fromStick takes what the stick sent, answers it, and returns the bytes that the
// consumer gets. It does not block.
func (a *assistant) fromStick(p []byte) []byte {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.stopped {
		return p
	}
	a.addSleepLocked()
	answer, forward := a.stick.FromStick(a.now(), p)
	a.sendLocked(answer)
	return forward
}

// fromConsumer takes what the consumer sent and returns the bytes that the stick gets
// now. While the stick is away, frames are not kept for it: the program tries again.
func (a *assistant) fromConsumer(p []byte) []byte {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.addSleepLocked()
	forward := a.stick.FromNode(a.now(), p)
	a.setTimerLocked()
	if a.stick.IsOff() || a.slot.Current() != nil {
		return forward
	}
	a.answerForStickLocked()
	if !a.stick.Repeats {
		a.tellLost(len(forward))
	}
	return nil
}

// portAway answers the program, because the stick won't.
func (a *assistant) portAway() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.answerForStickLocked()
}

func (a *assistant) answerForStickLocked() {
	answers := a.stick.Unplugged(a.now())
	if len(answers) <= a.lease.link.Room() { // else the program reads nothing
		a.lease.link.Offer(answers)
	}
	a.setTimerLocked()
}

func (a *assistant) tick() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.stopped {
		a.addSleepLocked()
		a.sendLocked(a.stick.Tick(a.now()))
	}
}

// addSleepLocked drops the frames that have become too old while this host was suspended. mu is held.
func (a *assistant) addSleepLocked() { a.stick.AddSleep(a.sleepStep()) }

// sendLocked writes to the stick. mu is held.
func (a *assistant) sendLocked(p []byte) {
	a.setTimerLocked()
	a.tellLost(a.stick.Lost())
	if !a.writing {
		n := a.answerTo.TryWrite(p)
		a.recordWritten(p[:n])
		p = p[n:]
	}
	if len(p) == 0 || len(a.answers)+len(p) > maxAnswers && !a.stick.IsOff() || a.slot.Current() == nil {
		return
	}
	a.answers = append(a.answers, p...)
	if !a.writing {
		a.writing = true
		a.flushes.Go(a.flush)
	}
}

// flush writes the answers that had to wait, for example because a frame of the
// consumer was being written.
func (a *assistant) flush() {
	for {
		a.mu.Lock()
		p := a.answers
		a.answers = nil
		if len(p) == 0 || a.stopped {
			a.writing = false
			a.mu.Unlock()
			a.answerTo.Leave()
			return
		}
		a.mu.Unlock()
		n, _ := a.answerTo.Write(p) // fails only when stop was called
		a.recordWritten(p[:n])
	}
}

func (a *assistant) setTimerLocked() {
	if at, ok := a.stick.Deadline(); ok && !a.stopped {
		a.timer.Reset(at - a.now())
	} else {
		a.timer.Stop()
	}
}

// tellLost tells the consumer of bytes that did not reach the stick.
func (a *assistant) tellLost(n int) {
	if n > 0 {
		a.log.Warn("stick did not accept a frame", "session", a.lease.link.ID, "node", a.lease.peer, "lost", n)
		a.lease.tellLost(uint64(n))
	}
}

// tellWaiting counts the frames that the stick has not taken, while the session that ends can still tell of them.
func (a *assistant) tellWaiting() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.stopped {
		a.tellLost(a.stick.Waiting())
	}
}

func (a *assistant) stop(why session.Code) {
	a.writer.stop(why)
	a.mu.Lock()
	a.stopped = true
	a.timer.Stop()
	a.mu.Unlock()
	a.answerTo.SetDeadline(time.Unix(1, 0)) // in the past, so flush returns at once
	a.flushes.Wait()
	a.answerTo.Leave()
}
