package device

import (
	"log/slog"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/kernel/standstill"
	"github.com/serialspan/serialspan/bridge/internal/protocol/zwave"
	"github.com/serialspan/serialspan/bridge/publish/internal/slot"
	"github.com/serialspan/serialspan/bridge/session"
)

// maxPendingResponses limits the responses that wait for the driver, in bytes. Further responses are dropped. That
// is safe, because a stick repeats its frame if it gets no response.
const maxPendingResponses = 4096

// zwaveAssistant is the role of a writer on whose behalf the owner responds to a Z-Wave stick
// (session.Open.Assist). The consumer's frames go through the writer, and the owner's responses through a separate
// slot.Writer. This ensures that neither is written into the middle of the other.
type zwaveAssistant struct {
	*writer
	kind        session.Assist
	responseOut *slot.Writer

	mu        sync.Mutex
	stick     zwave.Stick
	sleepStep func() time.Duration // see standstill.SleepSteps
	timer     *time.Timer          // calls zwave.Stick.Tick
	responses []byte               // bytes that the driver did not accept immediately
	flushing  bool                 // flush is running
	stopped   bool                 // stop was called
	flushes   sync.WaitGroup       // tracks flush, which is only started with mu held and before stop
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
	a.lease.link.SetMaxStale(0) // bytes that the assistant has acknowledged must never be dropped as stale
	a.writer.start(open, log)
}

func (a *zwaveAssistant) accept(_ session.Open, accept *session.Accept) { accept.Assist = a.kind }

func (a *zwaveAssistant) minHold() time.Duration { return session.AssistHold }

// whyIncompatible rejects a shared device. With several writers, the assistant could not determine which writer's
// frame the stick is responding to.
func (a *zwaveAssistant) whyIncompatible(spec *Spec) string {
	if !spec.isModbus() && spec.isShared() {
		return "the device's rule now shares it"
	}
	return a.writer.whyIncompatible(spec)
}

func (a *zwaveAssistant) fromDevice(p []byte) { a.writer.fromDevice(a.fromStick(p)) }

// TryWrite accepts nothing, so that all bytes go through Write.
func (a *zwaveAssistant) TryWrite([]byte) (int, error) { return 0, nil }

func (a *zwaveAssistant) Write(p []byte) (int, error) {
	a.portManager.awaitRedial() // without a port, the assistant would make the program's command fail
	if n, err := a.writer.Write(a.fromConsumer(p)); err != nil {
		return min(n, len(p)), err
	}
	return len(p), nil
}

// fromStick handles bytes from the stick and responds to them. It returns the bytes to forward to the consumer. It
// does not block.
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

// fromConsumer handles bytes from the consumer, and returns the bytes to write to the stick now. While the stick
// is unavailable, frames are not kept for it, because the program retries.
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

// portLost responds to the program on behalf of the stick, which can no longer do so.
func (a *zwaveAssistant) portLost() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.respondForStickLocked()
}

func (a *zwaveAssistant) respondForStickLocked() {
	responses := a.stick.Unplugged(a.now())
	if len(responses) <= a.lease.link.Room() { // if there is no room, the program is not reading anyway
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

// addSleepLocked drops the frames that have become too old while this host was suspended. The caller holds mu.
func (a *zwaveAssistant) addSleepLocked() { a.stick.AddSleep(a.sleepStep()) }

// sendLocked writes to the stick. The caller holds mu.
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

// flush writes the responses that had to wait, for example because a frame from the consumer was being written.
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

// notifyLostWrite notifies the consumer that n bytes did not reach the stick.
func (a *zwaveAssistant) notifyLostWrite(n int) {
	if n > 0 {
		a.log.Warn("stick did not accept a frame", "session", a.lease.link.ID, "node", a.lease.peer, "lost", n)
		a.lease.notifyLostWrite(uint64(n))
	}
}

// notifyWaitingFrames reports the frames that the stick has not accepted as lost. core.end calls it while the
// session can still send controls.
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
	a.responseOut.SetDeadline(time.Unix(1, 0)) // a deadline in the past makes flush return immediately
	a.flushes.Wait()
	a.responseOut.Leave()
}
