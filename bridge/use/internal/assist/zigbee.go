package assist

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
	"github.com/serialspan/serialspan/mesh/identity"
)

// zigbeeHost is the Zigbee assist on the program's host. It terminates the ASH protocol locally by running an
// ash.HostSide. Three goroutines drive it: the caller of Send, the link's outlet and a timer. The first two
// wait for a slow receiver only when bytes pass unchanged, or when the session is full.
type zigbeeHost struct {
	config Config

	mu        sync.Mutex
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

func newZigbeeHost(c Config) *zigbeeHost {
	h := &zigbeeHost{config: c, began: time.Now(), hostSide: new(ash.HostSide), retry: backoff.Backoff{First: time.Millisecond, Max: 100 * time.Millisecond}}
	h.sleepStep = standstill.SleepSteps(c.Slept)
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
	l, err := h.config.Port.OpenLink()
	if err != nil {
		return err
	}

	now := time.Since(h.began)
	reach := h.config.Port.Reach()
	h.hostSide.IsConnected = reach.HasStream && !reach.HasFailed && !reach.IsAway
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
		n, _ := h.config.Output.TryWrite(p) // on an error, the goroutine that reads the program ends the use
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

// HandlesGap returns true if the new session is taking over an active assist. Normally nothing is lost then: the
// owner has kept the frames that it acknowledged, and the stick retransmits the others.
func (h *zigbeeHost) HandlesGap() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.hostSide.IsAdopting() {
		h.gapUntil = ash.Never
	}
	return h.hostSide.IsAdopting()
}

// lateGapObserver is a Sink that is notified of a gap from settleGap. LateGap must not block, or call the use.
type lateGapObserver interface{ LateGap() }

// settleGap reports the gap that HandlesGap has suppressed, if the assist switches off before gapUntil. mu is held.
func (h *zigbeeHost) settleGap(now time.Duration) {
	switch {
	case now >= h.gapUntil:
	case !h.hostSide.IsOn():
		h.gapUntil = 0
		h.config.Port.CountGap()
		h.config.Port.Report(incident.Lost(incident.FromDevice, 0, "it was temporarily without a session"))
		if observer, ok := h.config.Program.(lateGapObserver); ok {
			observer.LateGap()
		}
	case h.gapUntil == ash.Never && !h.hostSide.IsAdopting():
		h.gapUntil = now + failsWithin
	}
}

func (h *zigbeeHost) count(refusals int, reset bool) {
	if refusals > 0 {
		h.config.Port.CountRefusals(refusals)
		h.config.Port.Report(incident.Incident{
			Kind:  incident.Assist,
			Wrong: true,
			Text:  "the assist refused a command from {program}, since the stick did not respond in time",
		})
	}
	if reset {
		h.config.Log.Info("assist lost sync with the stick; forcing the program to reset it")
		h.config.Port.Report(incident.Incident{
			Kind: incident.Reset,
			Text: "the assist lost sync with the stick, for example after a replug or an agent crash, so {program} has to reset it",
		})
	}
}

func (h *zigbeeHost) Send(p []byte, written age.Stamp) error {
	passes := false
	if err := h.step(func(now time.Duration) { passes = h.hostSide.FromHost(now, p) }); err != nil {
		return err
	}
	if passes {
		_, err := h.config.Port.Forward(p, 0, written)
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for h.hostSide.IsBlocked() && !h.stopped {
		h.flushed.Wait()
	}
	return nil
}

// Write always reports all of p as written. After an error, the remaining bytes stay in the state machine.
func (h *zigbeeHost) Write(to link.Sink, p []byte) (int, error) {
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

func (h *zigbeeHost) Apply(c session.Control) {
	_ = h.step(func(now time.Duration) { h.hostSide.Control(now, c) })
}

func (h *zigbeeHost) Describe(o *session.Open) {
	o.Assist = session.AssistNone
	o.Zigbee = true
}

func (h *zigbeeHost) Accepted(a session.Accept, owner identity.NodeID) {
	_ = h.step(func(now time.Duration) {
		h.hostSide.Accepted(now, a)
		switch {
		case a.Zigbee:
			h.refused = ""
		case !a.Resumed:
			h.refused = cmp.Or(a.NoZigbee, "the device's host has not granted it; check that host's log")
			h.config.Log.Warn("no Zigbee assist", "node", owner, "reason", h.refused)
		case h.refused == "":
			h.refused = "the session began before assist was set; restart the program"
		}
	})
}

func (h *zigbeeHost) SessionBegins() {}

func (h *zigbeeHost) SessionEnds() { _ = h.step(func(time.Duration) { h.hostSide.SessionEnds() }) }

func (h *zigbeeHost) Status() (State, string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.refused != "":
		return Refused, h.refused
	case h.hostSide.IsOn():
		return On, ""
	}
	return Off, "it starts when the program resets a Silicon Labs stick; until then all bytes pass unchanged"
}

// ResetsLostStick implements Assist.
func (h *zigbeeHost) ResetsLostStick() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.refused == "" && h.hostSide.ReportsLostStick()
}

func (h *zigbeeHost) NoteStateLost() { h.hostSide.AssumeUnknownRun() }

func (h *zigbeeHost) Start() (stop func()) {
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

func (h *zigbeeHost) Save(l *link.Consumer) Saved {
	_ = h.step(func(time.Duration) {}) // flush into the link, which accepts all messages while it is suspended
	h.mu.Lock()
	defer h.mu.Unlock()
	return Saved{Zigbee: &SavedZigbee{Near: h.hostSide.Save(time.Since(h.began)), Age: l.Age(), Refused: h.refused}}
}

func (h *zigbeeHost) restore(from *SavedZigbee, l *link.Consumer) {
	hostSide, now, err := ash.RestoreHostSide(from.Near, max(l.Age()-from.Age, 0))
	if err != nil {
		h.config.Log.Info("cannot resume the previous process's assist", "err", err)
		l.OfferControl(session.Control{Kind: session.KindZigbeeOff})
		h.NoteStateLost()
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.hostSide = hostSide
	h.began = time.Now().Add(-now)
	h.refused = from.Refused
}
