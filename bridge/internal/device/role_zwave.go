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

// maxPendingResponses bounds the answers that wait for the driver, in bytes. Further answers are
// dropped: a stick without an answer repeats its frame.
const maxPendingResponses = 4096

// zwaveAssistant is the role of a writer for which the owner answers a Z-Wave stick (session.Open.Assist).
// Frames of the consumer go through the writer, and answers through a slot.Writer of their own: so
// neither is written into the middle of the other.
type zwaveAssistant struct {
	*writer
	kind        session.Assist
	responseOut *slot.Writer

	mu        sync.Mutex
	stick     zwave.Stick
	sleepStep func() time.Duration // see standstill.SleepSteps
	timer     *time.Timer          // for zwave.Stick.Tick
	responses []byte               // which the driver did not take at once
	flushing  bool                 // flush is under way
	stopped   bool                 // stop was called
	flushes   sync.WaitGroup       // Add under mu, unless stopped
}

func newZWaveAssistant(w *writer, kind session.Assist) *zwaveAssistant {
	a := &zwaveAssistant{writer: w, kind: kind, responseOut: w.slot.NewWriter(), sleepStep: standstill.SleepSteps(w.config.Slept)}
	a.stick.Repeats = kind == session.AssistBoth
	a.timer = time.AfterFunc(time.Hour, a.tick)
	a.timer.Stop()
	return a
}

func (a *zwaveAssistant) now() time.Duration { return time.Since(a.lease.began) }

func (a *zwaveAssistant) start(open session.Open, log *slog.Logger) {
	a.lease.link.SetMaxStale(0) // bytes that it has acknowledged must arrive
	a.writer.start(open, log)
}

func (a *zwaveAssistant) accept(_ session.Open, accept *session.Accept) { accept.Assist = a.kind }

func (a *zwaveAssistant) minHold() time.Duration { return session.AssistHold }

// whyIncompatible: beside other writers it could not tell whose frame the stick answers.
func (a *zwaveAssistant) whyIncompatible(spec *Want) string {
	if !spec.isModbus() && spec.isShared() {
		return "the device's rule now shares it"
	}
	return a.writer.whyIncompatible(spec)
}

func (a *zwaveAssistant) fromDevice(p []byte) { a.writer.fromDevice(a.fromStick(p)) }

// TryWrite takes nothing, so that all bytes pass Write.
func (a *zwaveAssistant) TryWrite([]byte) (int, error) { return 0, nil }

func (a *zwaveAssistant) Write(p []byte) (int, error) {
	a.portManager.awaitRedial() // without a port the assistant makes the program's command fail
	if n, err := a.writer.Write(a.fromConsumer(p)); err != nil {
		return min(n, len(p)), err
	}
	return len(p), nil
}

// fromStick takes what the stick sent, answers it, and returns the bytes that the
// consumer gets. It does not block.
func (a *zwaveAssistant) fromStick(p []byte) []byte {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.stopped {
		return p
	}
	a.addSleepLocked()
	response, forward := a.stick.FromStick(a.now(), p)
	a.sendLocked(response)
	return forward
}

// fromConsumer takes what the consumer sent and returns the bytes that the stick gets
// now. While the stick is away, frames are not kept for it: the program tries again.
func (a *zwaveAssistant) fromConsumer(p []byte) []byte {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.addSleepLocked()
	forward := a.stick.FromNode(a.now(), p)
	a.setTimerLocked()
	if a.stick.IsOff() || a.slot.Current() != nil {
		return forward
	}
	a.respondForStickLocked()
	if !a.stick.Repeats {
		a.notifyLostWrite(len(forward))
	}
	return nil
}

// portLost answers the program, because the stick won't.
func (a *zwaveAssistant) portLost() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.respondForStickLocked()
}

func (a *zwaveAssistant) respondForStickLocked() {
	responses := a.stick.Unplugged(a.now())
	if len(responses) <= a.lease.link.Room() { // else the program reads nothing
		a.lease.link.Offer(responses)
	}
	a.setTimerLocked()
}

func (a *zwaveAssistant) tick() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.stopped {
		a.addSleepLocked()
		a.sendLocked(a.stick.Tick(a.now()))
	}
}

// addSleepLocked drops the frames that have become too old while this host was suspended. mu is held.
func (a *zwaveAssistant) addSleepLocked() { a.stick.AddSleep(a.sleepStep()) }

// sendLocked writes to the stick. mu is held.
func (a *zwaveAssistant) sendLocked(p []byte) {
	a.setTimerLocked()
	a.notifyLostWrite(a.stick.Lost())
	if !a.flushing {
		n := a.responseOut.TryWrite(p)
		a.recordWritten(p[:n])
		p = p[n:]
	}
	if len(p) == 0 {
		return
	}
	isOverLimit := len(a.responses)+len(p) > maxPendingResponses && !a.stick.IsOff()
	if isOverLimit || a.slot.Current() == nil {
		return
	}
	a.responses = append(a.responses, p...)
	if !a.flushing {
		a.flushing = true
		a.flushes.Go(a.flush)
	}
}

// flush writes the answers that had to wait, for example because a frame of the
// consumer was being written.
func (a *zwaveAssistant) flush() {
	for {
		a.mu.Lock()
		p := a.responses
		a.responses = nil
		if len(p) == 0 || a.stopped {
			a.flushing = false
			a.mu.Unlock()
			a.responseOut.Leave()
			return
		}
		a.mu.Unlock()
		n, _ := a.responseOut.Write(p) // fails only when stop was called
		a.recordWritten(p[:n])
	}
}

func (a *zwaveAssistant) setTimerLocked() {
	if at, ok := a.stick.Deadline(); ok && !a.stopped {
		a.timer.Reset(at - a.now())
	} else {
		a.timer.Stop()
	}
}

// notifyLostWrite tells the consumer of bytes that did not reach the stick.
func (a *zwaveAssistant) notifyLostWrite(n int) {
	if n > 0 {
		a.log.Warn("stick did not accept a frame", "session", a.lease.link.ID, "node", a.lease.peer, "lost", n)
		a.lease.notifyLostWrite(uint64(n))
	}
}

// notifyWaitingFrames counts the frames that the stick has not taken, while the session that ends can still tell of them.
func (a *zwaveAssistant) notifyWaitingFrames() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.stopped {
		a.notifyLostWrite(a.stick.Waiting())
	}
}

func (a *zwaveAssistant) stop(why session.Code) {
	a.writer.stop(why)
	a.mu.Lock()
	a.stopped = true
	a.timer.Stop()
	a.mu.Unlock()
	a.responseOut.SetDeadline(time.Unix(1, 0)) // in the past, so flush returns at once
	a.flushes.Wait()
	a.responseOut.Leave()
}
