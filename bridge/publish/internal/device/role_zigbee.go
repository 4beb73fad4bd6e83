package device

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/kinds"
	"github.com/serialspan/serialspan/bridge/internal/protocol/zigbee/ash"
	"github.com/serialspan/serialspan/bridge/session"
)

// roomPollInterval is how often a zigbeeAssistant checks whether a full session has room again.
const roomPollInterval = 50 * time.Millisecond

// whyNoZigbeeAssist returns "cause; next step" if the spec does not allow the Zigbee assist. Otherwise it returns
// "".
func whyNoZigbeeAssist(spec *Spec) string {
	switch radio := spec.Profile.Radio; {
	case spec.isModbus():
		return "the device is a Modbus bus; remove assist"
	case kinds.Of(spec.Kind).IsZWave:
		return "the device is a Z-Wave stick; use assist: zwave"
	case radio == "znp":
		return "the stick has a Texas Instruments chip, which needs no assist; remove assist"
	case radio != "" && radio != "ezsp":
		return "the stick speaks " + radio + ", but the assist is for Silicon Labs sticks; remove assist"
	case spec.isShared():
		return "the device is shared; remove assist, or remove busy: share from the device's rule"
	}
	return ""
}

// zigbeeAssistant is the role of a writer for which the owner terminates the ASH protocol (session.Open.Zigbee).
// Plain bytes from the consumer go through the writer, which may block. During a run (see package ash), only
// ash.StickSide writes to the port, and it never blocks.
type zigbeeAssistant struct {
	*writer

	mu        sync.Mutex
	stickSide *ash.StickSide
	timer     *time.Timer
	flushed   sync.Cond // signalled when stickSide is no longer blocked, or the role has stopped
	stopped   bool

	handsOver bool // set by stop if the next agent process gets the frames that the consumer has not acknowledged
}

func newZigbeeAssistant(w *writer) *zigbeeAssistant {
	a := &zigbeeAssistant{writer: w, stickSide: ash.NewStickSide(rand.Uint64())}
	a.flushed.L = &a.mu
	a.timer = time.AfterFunc(time.Hour, func() { a.step(func(time.Duration) {}) })
	a.timer.Stop()
	return a
}

func (a *zigbeeAssistant) now() time.Duration { return a.sessionClock(a.lease) }

func (a *zigbeeAssistant) accept(_ session.Open, accept *session.Accept) {
	accept.Zigbee = true
	accept.ClockMillis = uint64(a.now().Milliseconds())
}

func (a *zigbeeAssistant) minHold() time.Duration { return session.AssistHold }

func (a *zigbeeAssistant) whyIncompatible(spec *Spec) string {
	if !spec.isModbus() && spec.isShared() {
		return "the device's rule now shares it"
	}
	return a.writer.whyIncompatible(spec)
}

// step calls f with mu held. It then sends the output of ash.StickSide and resets the timer. After stop, it does
// nothing.
func (a *zigbeeAssistant) step(f func(now time.Duration)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.stopped {
		return
	}

	now := a.now()
	f(now)
	a.stickSide.IsAway = a.slot.Current() == nil
	if p := a.stickSide.Flush(now, a.lease.link); len(p) > 0 {
		a.recordWritten(p[:a.out.TryWrite(p)])
		a.out.Leave()
	}

	wake := a.stickSide.Wake(now)
	if a.stickSide.IsBlocked() {
		wake = min(wake, now+roomPollInterval)
	} else {
		a.flushed.Broadcast()
	}
	a.timer.Stop()
	if wake != ash.Never {
		a.timer.Reset(wake - now)
	}
}

// fromDevice blocks only for plain bytes, while the session is full. During a run, ash.StickSide slows the stick
// down by withholding acknowledgements instead.
func (a *zigbeeAssistant) fromDevice(p []byte) {
	a.step(func(now time.Duration) { a.stickSide.FromStick(now, p) })
	a.mu.Lock()
	defer a.mu.Unlock()
	for a.stickSide.IsBlocked() && !a.stickSide.IsOn() && !a.stopped {
		a.flushed.Wait()
	}
}

// TryWrite accepts nothing, so that all bytes go through Write.
func (a *zigbeeAssistant) TryWrite([]byte) (int, error) { return 0, nil }

func (a *zigbeeAssistant) Write(p []byte) (int, error) {
	var forward []byte
	a.step(func(time.Duration) { forward = a.stickSide.FromHost(p) })
	if n, err := a.writer.Write(forward); err != nil {
		return min(n, len(p)), err
	}
	return len(p), nil
}

func (a *zigbeeAssistant) Apply(ctx context.Context, c session.Control) {
	switch c.Kind {
	case session.KindZigbeeCommand:
		a.portManager.awaitRedial()
		fallthrough
	case session.KindZigbeeOff:
		a.step(func(time.Duration) { a.stickSide.Control(c) })
	case session.KindZigbeeAdopt:
		a.step(func(now time.Duration) { a.stickSide.Adopt(now, c, a.zigbeeRun.consume(a.toPort.Load())) })
	default:
		a.writer.Apply(ctx, c)
	}
}

// portLost ends the run, unless the stick is behind a gateway, where it may outlast the connection. A stick that
// loses power forgets its frame numbers and its network, and may send its RSTACK before the port is reopened.
func (a *zigbeeAssistant) portLost() {
	if !a.spec().isGateway() {
		a.step(func(time.Duration) { a.stickSide.Lose() })
	}
}

func (a *zigbeeAssistant) stop(why session.Code) {
	a.mu.Lock()
	a.stopped = true
	a.timer.Stop()
	a.flushed.Broadcast()
	if state := a.stickSide.Handover(); state != nil {
		a.handsOver = why == session.CodeShuttingDown
		a.zigbeeRun.Store(&unfinishedRun{state: state, toPort: a.toPort.Load(), atShutdown: a.handsOver})
	}
	a.mu.Unlock()
	a.writer.stop(why)
}

// unfinishedRun is the state of a zigbeeAssistant whose session has ended during a run.
type unfinishedRun struct {
	state      []byte
	toPort     uint64 // value of core.toPort when the session ended
	atShutdown bool
	restarts   ash.Restarts // detects a restart of the stick; used only by the pump
}

// lastRun holds the last unfinishedRun of a device.
type lastRun struct{ atomic.Pointer[unfinishedRun] }

// consume removes the saved state and returns it. It returns nil if any byte has been written to the stick since
// the state was saved. toPort is the current value of core.toPort.
func (r *lastRun) consume(toPort uint64) []byte {
	if run := r.Swap(nil); run != nil && run.toPort == toPort {
		return run.state
	}
	return nil
}

// checkRestart scans bytes from the device. It discards the saved run if the stick has restarted, for example
// after a pulse on a modem line.
func (r *lastRun) checkRestart(p []byte) {
	if run := r.Load(); run != nil && run.restarts.Find(p) {
		r.CompareAndSwap(run, nil)
	}
}

// portLost discards the saved run when the port is lost between sessions, under the same condition as
// zigbeeAssistant.portLost.
func (r *lastRun) portLost(spec *Spec) {
	if !spec.isGateway() {
		r.Store(nil)
	}
}

// handoverHeader returns the first line of a Handover, which identifies the stick and its location.
func (s *Spec) handoverHeader() []byte {
	h := s.Candidate.Hardware
	return fmt.Appendf(nil, "%q\n", []string{s.Candidate.Path, h.VID, h.PID, h.Serial, h.Port})
}

// Handover returns the state that the next agent process needs to continue the Zigbee assist, or nil if there is
// none. Call it after Run has returned.
func (d *Device) Handover() []byte {
	if run := d.zigbeeRun.Load(); run != nil && run.atShutdown {
		if state := d.zigbeeRun.consume(d.toPort.Load()); state != nil {
			return append(d.spec().handoverHeader(), state...)
		}
	}
	return nil
}

// TakeOver loads the Handover of the previous agent process, if it belongs to this stick. Call it before Run.
func (d *Device) TakeOver(handover []byte) {
	if state, ok := bytes.CutPrefix(handover, d.spec().handoverHeader()); ok && d.spec().Present {
		d.zigbeeRun.Store(&unfinishedRun{state: state})
	}
}

// failureWindow is how long after an outage a stick's failure is still attributed to that outage. The stick's
// timeouts add up to at most 4 × 3.2 s.
const failureWindow = 13 * time.Second

// zigbeeWriter is the role of a writer on a Zigbee stick that supports the assist, when the consumer does not use
// it. It reports an incident if the stick fails because of an outage.
type zigbeeWriter struct {
	*writer
	failures         ash.Failures // used only by fromDevice
	failureWindowEnd atomic.Int64 // lease age, as a time.Duration, at which the last outage's failureWindow ends
}

func (w *zigbeeWriter) accept(open session.Open, _ *session.Accept) {
	if open.Resume {
		w.failureWindowEnd.Store(int64(time.Since(w.lease.began) + failureWindow))
	}
}

func (w *zigbeeWriter) fromDevice(p []byte) {
	if w.failures.Find(p) {
		_, isConnected := w.lease.link.View()
		if !isConnected || time.Since(w.lease.began) < time.Duration(w.failureWindowEnd.Load()) {
			w.lease.report(incident.Incident{
				Kind: incident.Reset,
				Text: "the stick failed during an outage, so {program} has to reset it; set assist: zigbee on the attachment to prevent this",
			})
		}
	}
	w.writer.fromDevice(p)
}
