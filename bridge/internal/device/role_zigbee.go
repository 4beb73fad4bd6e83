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
	"github.com/serialspan/serialspan/bridge/internal/zigbee/ash"
	"github.com/serialspan/serialspan/bridge/session"
)

// roomPollInterval is how often a zigbeeAssistant looks for room in a full session.
const roomPollInterval = 50 * time.Millisecond

// whyNoZigbeeAssist returns "cause; next step" if a writer can't have the Zigbee assist under w; else "".
func whyNoZigbeeAssist(spec *Want) string {
	switch radio := spec.Profile.Radio; {
	case spec.isModbus():
		return "the device is a Modbus bus; remove assist"
	case spec.Kind == "zwave":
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

// zigbeeAssistant is the role of a writer for which the owner ends ASH (session.Open.Zigbee). Plain
// bytes of the consumer pass the writer, which may block. During a run, only the machine writes, and never
// blocks.
type zigbeeAssistant struct {
	*writer

	mu      sync.Mutex
	far     *ash.Far
	timer   *time.Timer
	flushed sync.Cond // signals that far is not blocked any more, or stopped
	stopped bool

	handsOver bool // after stop: the next process gets the frames that the consumer has not confirmed
}

func newZigbeeAssistant(w *writer) *zigbeeAssistant {
	a := &zigbeeAssistant{writer: w, far: ash.NewFar(rand.Uint64())}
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

func (a *zigbeeAssistant) whyIncompatible(spec *Want) string {
	if !spec.isModbus() && spec.isShared() {
		return "the device's rule now shares it"
	}
	return a.writer.whyIncompatible(spec)
}

// step calls f with mu held, and carries out what the machine wants then. After stop it does nothing.
func (a *zigbeeAssistant) step(f func(now time.Duration)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.stopped {
		return
	}
	now := a.now()
	f(now)
	a.far.IsAway = a.slot.Current() == nil
	if p := a.far.Flush(now, a.lease.link); len(p) > 0 {
		a.recordWritten(p[:a.out.TryWrite(p)])
		a.out.Leave()
	}
	wake := a.far.Wake(now)
	if a.far.IsBlocked() {
		wake = min(wake, now+roomPollInterval)
	} else {
		a.flushed.Broadcast()
	}
	a.timer.Stop()
	if wake != ash.Never {
		a.timer.Reset(wake - now)
	}
}

// fromDevice makes the device wait only for plain bytes. During a run the stick gets no acknowledgement instead.
func (a *zigbeeAssistant) fromDevice(p []byte) {
	a.step(func(now time.Duration) { a.far.FromStick(now, p) })
	a.mu.Lock()
	defer a.mu.Unlock()
	for a.far.IsBlocked() && !a.far.IsOn() && !a.stopped {
		a.flushed.Wait()
	}
}

// TryWrite takes nothing, so that all bytes pass Write.
func (a *zigbeeAssistant) TryWrite([]byte) (int, error) { return 0, nil }

func (a *zigbeeAssistant) Write(p []byte) (int, error) {
	var forward []byte
	a.step(func(time.Duration) { forward = a.far.FromHost(p) })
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
		a.step(func(time.Duration) { a.far.Control(c) })
	case session.KindZigbeeAdopt:
		a.step(func(now time.Duration) { a.far.Adopt(now, c, a.zigbeeRun.consume(a.toPort.Load())) })
	default:
		a.writer.Apply(ctx, c)
	}
}

// portLost ends the run, unless a gateway's stick may outlast it. A stick without power forgets its numbers
// and its network, and its RSTACK may come before the port is open again.
func (a *zigbeeAssistant) portLost() {
	if !a.spec().isGateway() {
		a.step(func(time.Duration) { a.far.Lose() })
	}
}

func (a *zigbeeAssistant) stop(why session.Code) {
	a.mu.Lock()
	a.stopped = true
	a.timer.Stop()
	a.flushed.Broadcast()
	if state := a.far.Handover(); state != nil {
		a.handsOver = why == session.CodeShuttingDown
		a.zigbeeRun.Store(&unfinishedRun{state: state, toPort: a.toPort.Load(), atShutdown: a.handsOver})
	}
	a.mu.Unlock()
	a.writer.stop(why)
}

// unfinishedRun is the state of a zigbeeAssistant whose session has ended during a run.
type unfinishedRun struct {
	state      []byte
	toPort     uint64 // core.toPort at that time
	atShutdown bool
	restarts   ash.Restarts // only the pump uses it
}

// lastRun holds the last unfinishedRun of a device.
type lastRun struct{ atomic.Pointer[unfinishedRun] }

// consume returns the state once, and only if the stick has got no byte since. toPort is core.toPort.
func (r *lastRun) consume(toPort uint64) []byte {
	if run := r.Swap(nil); run != nil && run.toPort == toPort {
		return run.state
	}
	return nil
}

// checkRestart takes the device's bytes. The run is over if the stick begins anew, as after a pulse on a modem line.
func (r *lastRun) checkRestart(p []byte) {
	if run := r.Load(); run != nil && run.restarts.Find(p) {
		r.CompareAndSwap(run, nil)
	}
}

// portLost is that of a zigbeeAssistant, between two sessions.
func (r *lastRun) portLost(spec *Want) {
	if !spec.isGateway() {
		r.Store(nil)
	}
}

// handoverHeader names the stick and its place. It begins a Handover.
func (s *Want) handoverHeader() []byte {
	h := s.Candidate.Hardware
	return fmt.Appendf(nil, "%q\n", []string{s.Candidate.Path, h.VID, h.PID, h.Serial, h.Port})
}

// Handover returns what the next process needs to go on with the assist of a Zigbee stick; nil: nothing.
// Call it after Run.
func (d *Device) Handover() []byte {
	if run := d.zigbeeRun.Load(); run != nil && run.atShutdown {
		if state := d.zigbeeRun.consume(d.toPort.Load()); state != nil {
			return append(d.spec().handoverHeader(), state...)
		}
	}
	return nil
}

// TakeOver takes the Handover of the previous process, if it is for this stick. Call it before Run.
func (d *Device) TakeOver(handover []byte) {
	if state, ok := bytes.CutPrefix(handover, d.spec().handoverHeader()); ok && d.spec().Present {
		d.zigbeeRun.Store(&unfinishedRun{state: state})
	}
}

// failureWindow is how long after an outage a stick's failure still counts as caused by it: the sum of the
// stick's timeouts is at most 4 × 3.2 s.
const failureWindow = 13 * time.Second

// zigbeeWriter is the role of a writer without the assist, on a Zigbee stick that could have it. It
// reports when the stick fails in an outage.
type zigbeeWriter struct {
	*writer
	failures         ash.Failures // only fromDevice uses it
	failureWindowEnd atomic.Int64 // age of the lease up to which the last outage is the cause, as a time.Duration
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
			w.lease.report(incident.Incident{Kind: incident.Reset, Text: "the stick failed during an outage, so {program} has to reset it; set assist: zigbee on the attachment to prevent this"})
		}
	}
	w.writer.fromDevice(p)
}
