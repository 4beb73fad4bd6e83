package use

import (
	"cmp"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/backoff"
	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/kernel/standstill"
	"github.com/serialspan/serialspan/bridge/internal/protocol/zigbee/ash"
	"github.com/serialspan/serialspan/bridge/internal/stream/age"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/session"
)

// zigbeeHost is the Zigbee assist on the program's host. It terminates the ASH protocol locally by running an
// ash.HostSide. Three goroutines drive it: the caller of Use.Send, the link's outlet and a timer. The first two
// wait for a slow receiver only when bytes pass unchanged, or when the session is full.
type zigbeeHost struct {
	use *Use

	mu        sync.Mutex // acquired before Use.mu
	began     time.Time
	sleepStep func() time.Duration // see standstill.SleepSteps
	hostSide  *ash.HostSide
	refused   string // "cause; next step", if the owner has refused the assist for this session
	timer     *time.Timer
	retry     backoff.Backoff // paces retries while the program or the session has no room
	flushed   sync.Cond       // signalled when hostSide may no longer be blocked, and at stop
	writing   bool            // the link's outlet is currently writing to the program
	stopped   bool
	// If the assist switches off before gapUntil, it has lost messages from the stick between two sessions. gapUntil
	// is 0 if no such loss is possible.
	gapUntil time.Duration
}

// failsWithin is how long after a new session has taken over the assist a stick may still reveal that it failed
// between the sessions.
const failsWithin = 5 * time.Second

// SavedZigbee is the saved state of the Zigbee assist of a suspended use.
type SavedZigbee struct {
	Near    []byte        // from ash.HostSide.Save; the name is a key in saved state, so it must not change
	Age     time.Duration // the session's age when it was saved; it keeps ageing during the restart
	Refused string
}

func newZigbeeHost(u *Use) *zigbeeHost {
	h := &zigbeeHost{use: u, began: time.Now(), hostSide: new(ash.HostSide), retry: backoff.Backoff{First: time.Millisecond, Max: 100 * time.Millisecond}}
	h.sleepStep = standstill.SleepSteps(u.slept)
	h.flushed.L = &h.mu
	h.timer = time.AfterFunc(time.Hour, func() { h.step(func(time.Duration) {}) })
	h.timer.Stop()
	return h
}

// step calls f with mu held, and then performs the output and sets the timer that the state machine asks for. It
// returns link.ErrClosed if the use has ended.
func (h *zigbeeHost) step(f func(now time.Duration)) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	l, err := h.use.linkAfter(nil)
	if err != nil {
		return err
	}

	now := time.Since(h.began)
	view := h.use.View()
	h.hostSide.IsConnected = view.Connected && view.Failure == nil
	h.hostSide.AddSleep(now, h.sleepStep())

	f(now)
	h.hostSide.Flush(now, l)
	h.settleGap(now)
	h.count(h.hostSide.TakeCounts())
	if h.stopped {
		return nil
	}

	if h.hostSide.IsOverdue(now) {
		l.Verify()
	}
	if p := h.hostSide.ToHost(); len(p) > 0 && !h.writing {
		n, _ := h.use.sink().Sink.TryWrite(p) // on an error, the goroutine that reads the program ends the use
		h.hostSide.Wrote(n)
		if n > 0 {
			h.retry.Reset()
		}
	}

	wake := h.hostSide.Wake(now)
	hasBytesToWrite := len(h.hostSide.ToHost()) > 0 && !h.writing
	if h.hostSide.IsBlocked() || hasBytesToWrite {
		wake = min(wake, now+h.retry.Next())
	}
	h.timer.Stop()
	if wake != ash.Never {
		h.timer.Reset(wake - now)
	}
	h.flushed.Broadcast()
	return nil
}

// handlesGap returns true if the new session is taking over an active assist. Normally nothing is lost then: the
// owner has kept the frames that it acknowledged, and the stick retransmits the others.
func (h *zigbeeHost) handlesGap() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.hostSide.IsAdopting() {
		h.gapUntil = ash.Never
	}
	return h.hostSide.IsAdopting()
}

// lateGapObserver is a Sink that is notified of a gap from settleGap. LateGap must not block, or call the use.
type lateGapObserver interface{ LateGap() }

// settleGap reports the gap that handlesGap has suppressed, if the assist switches off before gapUntil. mu is held.
func (h *zigbeeHost) settleGap(now time.Duration) {
	switch u := h.use; {
	case now >= h.gapUntil:
	case !h.hostSide.IsOn():
		h.gapUntil = 0
		u.mu.Lock()
		u.counters.countGap(0)
		u.mu.Unlock()
		u.Report(incident.Lost(incident.FromDevice, 0, "it was temporarily without a session"))
		if observer, ok := u.programSink.(lateGapObserver); ok {
			observer.LateGap()
		}
	case h.gapUntil == ash.Never && !h.hostSide.IsAdopting():
		h.gapUntil = now + failsWithin
	}
}

func (h *zigbeeHost) count(refusals int, reset bool) {
	u := h.use
	if refusals > 0 {
		u.mu.Lock()
		u.counters.totals.Refusals += refusals
		u.mu.Unlock()
		u.Report(incident.Incident{
			Kind:  incident.Assist,
			Wrong: true,
			Text:  "the assist refused a command from {program}, since the stick did not respond in time",
		})
	}
	if reset {
		u.log.Info("assist lost sync with the stick; forcing the program to reset it")
		u.Report(incident.Incident{
			Kind: incident.Reset,
			Text: "the assist lost sync with the stick, for example after a replug or an agent crash, so {program} has to reset it",
		})
	}
}

func (h *zigbeeHost) send(p []byte, written age.Stamp) error {
	passes := false
	if err := h.step(func(now time.Duration) { passes = h.hostSide.FromHost(now, p) }); err != nil {
		return err
	}
	if passes {
		_, err := h.use.send(p, 0, written)
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for h.hostSide.IsBlocked() && !h.stopped {
		h.flushed.Wait()
	}
	return nil
}

// write always reports all of p as written. After an error, the remaining bytes stay in the state machine.
func (h *zigbeeHost) write(to link.Sink, p []byte) (int, error) {
	if h.step(func(now time.Duration) { h.hostSide.FromOwner(now, p) }) != nil {
		return len(p), nil
	}
	h.mu.Lock()
	rest := h.hostSide.ToHost()
	waits := len(rest) > 0 && !h.hostSide.IsOn() // while the assist is on, the state machine limits its own buffer
	h.writing = waits
	h.mu.Unlock()
	if !waits {
		return len(p), nil
	}
	n, err := to.Write(rest)
	_ = h.step(func(time.Duration) {
		h.hostSide.Wrote(n)
		h.writing = false
	})
	return len(p), err
}

func (h *zigbeeHost) apply(c session.Control) {
	_ = h.step(func(now time.Duration) { h.hostSide.Control(now, c) })
}

func (h *zigbeeHost) describe(o *session.Open) {
	o.Assist = session.AssistNone
	o.Zigbee = true
}

func (h *zigbeeHost) accepted(a session.Accept, from Target) {
	_ = h.step(func(now time.Duration) {
		h.hostSide.Accepted(now, a)
		switch {
		case a.Zigbee:
			h.refused = ""
		case !a.Resumed:
			h.refused = cmp.Or(a.NoZigbee, "the device's host runs an older version; update "+from.node())
			h.use.log.Warn("no Zigbee assist", "node", from.Owner, "reason", h.refused)
		case h.refused == "":
			h.refused = "the session began before assist was set; restart the program"
		}
	})
}

func (h *zigbeeHost) sessionBegins() {}

func (h *zigbeeHost) sessionEnds() { _ = h.step(func(time.Duration) { h.hostSide.SessionEnds() }) }

func (h *zigbeeHost) status() (AssistState, string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.refused != "":
		return AssistRefused, h.refused
	case h.hostSide.IsOn():
		return AssistOn, ""
	}
	return AssistOff, "it starts when the program resets a Silicon Labs stick; until then all bytes pass unchanged"
}

// reportsLostStick reports whether the assist makes the program reset a stick that has lost its power.
func (h *zigbeeHost) reportsLostStick() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.refused == "" && h.hostSide.ReportsLostStick()
}

func (h *zigbeeHost) noteStateLost() { h.hostSide.AssumeUnknownRun() }

func (h *zigbeeHost) start() (stop func()) {
	_ = h.step(func(time.Duration) {}) // frames from the previous process may be waiting
	return h.stop
}

func (h *zigbeeHost) stop() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.stopped = true
	h.timer.Stop()
	h.flushed.Broadcast()
}

func (h *zigbeeHost) save(to *Saved) {
	_ = h.step(func(time.Duration) {}) // flush into the link, which accepts all messages while it is suspended
	h.mu.Lock()
	defer h.mu.Unlock()
	to.Zigbee = &SavedZigbee{Near: h.hostSide.Save(time.Since(h.began)), Age: h.use.Link().Age(), Refused: h.refused}
}

func (h *zigbeeHost) restore(from *SavedZigbee) {
	hostSide, now, err := ash.RestoreHostSide(from.Near, max(h.use.link.Age()-from.Age, 0))
	if err != nil {
		h.use.log.Info("cannot resume the previous process's assist", "err", err)
		h.use.Link().OfferControl(session.Control{Kind: session.KindZigbeeOff})
		h.noteStateLost()
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.hostSide = hostSide
	h.began = time.Now().Add(-now)
	h.refused = from.Refused
}
