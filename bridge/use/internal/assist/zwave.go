package assist

import (
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/protocol/zwave"
	"github.com/serialspan/serialspan/bridge/internal/stream/age"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// maxPending limits the bytes that are buffered for a program which sends frames but does not read the responses.
const maxPending = 4096

// zwaveHost acknowledges the frames of a Z-Wave program on the program's host.
//
//	program ──── Send ──────▶ zwave.Host ── each frame with its Patience ──▶ link
//	        ◀─ ACK, frames ── zwave.Host ◀── frames ──────────────────────── link
//
// Two goroutines write to the program: the caller of Send, and the link's outlet. Their writes never overlap, so
// an ACK is never inserted into the middle of a frame.
type zwaveHost struct {
	config Config
	began  time.Time

	mu      sync.Mutex
	host    zwave.Host
	refused bool
	pending []byte // bytes for the program that it had no room for yet
	writing bool   // the link's outlet is currently writing to the program
}

// SavedZWave is the saved state of the Z-Wave assist of a suspended use.
type SavedZWave struct {
	Host    zwave.HostState
	Pending []byte `cbor:"Unsaid"`
	Refused bool
}

func newZWaveHost(c Config, from *SavedZWave) *zwaveHost {
	return &zwaveHost{config: c, began: time.Now(), host: zwave.NewHost(from.Host), pending: from.Pending, refused: from.Refused}
}

func (h *zwaveHost) Apply(session.Control) {}
func (h *zwaveHost) HandlesGap() bool      { return false }
func (h *zwaveHost) ResetsLostStick() bool { return false }
func (h *zwaveHost) Start() (stop func())  { return func() {} }

func (h *zwaveHost) Describe(o *session.Open) {
	if h.state() != On {
		o.Assist = session.AssistNone
	}
}

func (h *zwaveHost) Status() (State, string) { return h.state(), "" }

func (h *zwaveHost) state() State {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.refused:
		return Refused
	case h.host.IsOff():
		return Off
	}
	return On
}

// fromProgram acknowledges the frames in p to the program. It returns the parts to forward to the stick, and how
// long the program waits for each. It does not block.
func (h *zwaveHost) fromProgram(to link.Sink, p []byte, reach zwave.Reach) (forward [][]byte, patience []time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	response, forward := h.host.FromProgram(time.Since(h.began), p, reach)
	h.respondLocked(to, response)
	patience = make([]time.Duration, len(forward))
	for i, part := range forward {
		if i < len(forward)-1 || !h.host.IsOff() {
			patience[i] = zwave.Patience(part)
		}
	}
	return forward, patience
}

// respondLocked writes a locally generated response to the program. It does not block. mu is held.
func (h *zwaveHost) respondLocked(to link.Sink, response []byte) {
	if len(h.pending)+len(response) <= maxPending {
		h.pending = append(h.pending, response...)
	}
	if len(h.pending) > 0 && !h.writing {
		n, _ := to.TryWrite(h.pending) // on an error, the goroutine that reads the program ends the use
		h.pending = h.pending[n:]
	}
}

func (h *zwaveHost) SessionEnds() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.host.SessionEnds()
}

// SessionBegins responds to a command that was lost with the previous session. Responding any earlier would make the
// program repeat the command while the stick is still unreachable.
func (h *zwaveHost) SessionBegins() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.respondLocked(h.config.Program, h.host.SessionBegins(time.Since(h.began)))
}

func (h *zwaveHost) gaveUp() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.host.GaveUp()
}

// Write passes bytes from the stick's host to the program. It always reports all of p as written. After an error,
// the remaining bytes stay in pending.
func (h *zwaveHost) Write(to link.Sink, p []byte) (int, error) {
	defer h.noteOff(h.state())
	h.mu.Lock()
	defer h.mu.Unlock()
	h.pending = append(h.pending, h.host.FromNode(p)...)
	h.writing = true
	defer func() { h.writing = false }()
	for len(h.pending) > 0 {
		out := h.pending
		h.pending = nil
		h.mu.Unlock()
		n, err := to.Write(out)
		h.mu.Lock()
		if err != nil {
			h.pending = append(out[n:], h.pending...)
			return len(p), err
		}
	}
	return len(p), nil
}

// Accepted switches the assist off if a new session begins and the owner has not granted session.AssistBoth.
func (h *zwaveHost) Accepted(a session.Accept, owner identity.NodeID) {
	if a.Resumed {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.host.Missed()
	if a.Assist != session.AssistBoth && !h.host.IsOff() {
		h.host.SwitchOff()
		h.refused = true
		h.config.Log.Warn("no Z-Wave assist: the device is shared (busy: share)", "node", owner)
	}
}

func (h *zwaveHost) Save(*link.Consumer) Saved {
	h.mu.Lock()
	defer h.mu.Unlock()
	return Saved{ZWave: &SavedZWave{Host: h.host.State(), Pending: h.pending, Refused: h.refused}}
}

// NoteStateLost switches the assist off, because it no longer knows which responses the program is waiting for.
func (h *zwaveHost) NoteStateLost() { h.host.SwitchOff() }

// reach returns whether the stick is reachable. It is Missing if the owner has reported it unavailable, or if the
// use has failed to get a session. It is Cut if the session has no stream.
func (h *zwaveHost) reach() zwave.Reach {
	switch r := h.config.Port.Reach(); {
	case r.IsAway || (r.HasFailed && !r.HasSession):
		return zwave.Missing
	case r.HasFailed:
		return zwave.Cut
	}
	return zwave.Near
}

func (h *zwaveHost) Send(p []byte, written age.Stamp) error {
	port := h.config.Port
	l, err := port.OpenLink()
	if err != nil {
		return err
	}
	before := h.state()
	forward, patience := h.fromProgram(h.config.Program, p, h.reach())
	h.noteOff(before)
	if h.gaveUp() {
		l.GiveUp()
		port.DropHeld()
	}
	for i, part := range forward {
		if _, err := port.Forward(part, patience[i], written); err != nil {
			return err
		}
	}
	return nil
}

// noteOff logs a message if the assist has just been switched off. before is its previous state.
func (h *zwaveHost) noteOff(before State) {
	if before == On && h.state() == Off {
		h.config.Log.Info("assist is off until the next open", "reason", "bytes that are not a Z-Wave frame")
	}
}
