package use

import (
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/protocol/zwave"
	"github.com/serialspan/serialspan/bridge/internal/stream/age"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/session"
)

// maxPending limits the bytes that are buffered for a program which sends frames but does not read the responses.
const maxPending = 4096

// zwaveHost acknowledges the frames of a Z-Wave program on the program's host.
//
//	program ── Use.Send ────▶ zwave.Host ── each frame with its Patience ──▶ link
//	        ◀─ ACK, frames ── zwave.Host ◀── frames ──────────────────────── link
//
// Two goroutines write to the program: the caller of Use.Send, and the link's outlet. Their writes never overlap, so
// an ACK is never inserted into the middle of a frame.
type zwaveHost struct {
	use   *Use
	began time.Time

	mu      sync.Mutex
	host    zwave.Host
	refused bool
	pending []byte // bytes for the program that it had no room for yet
	writing bool   // the link's outlet is currently writing to the program
}

// SavedAssist is the saved state of the Z-Wave assist of a suspended use.
type SavedAssist struct {
	Host    zwave.HostState
	Pending []byte `cbor:"Unsaid"`
	Refused bool
}

func newZWaveHost(u *Use, from *SavedAssist) *zwaveHost {
	return &zwaveHost{use: u, began: time.Now(), host: zwave.NewHost(from.Host), pending: from.Pending, refused: from.Refused}
}

func (h *zwaveHost) apply(session.Control) {}
func (h *zwaveHost) handlesGap() bool      { return false }
func (h *zwaveHost) start() (stop func())  { return func() {} }

func (h *zwaveHost) describe(o *session.Open) {
	if h.state() != AssistOn {
		o.Assist = session.AssistNone
	}
}

func (h *zwaveHost) status() (AssistState, string) { return h.state(), "" }

func (h *zwaveHost) state() AssistState {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.refused:
		return AssistRefused
	case h.host.IsOff():
		return AssistOff
	}
	return AssistOn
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

func (h *zwaveHost) sessionEnds() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.host.SessionEnds()
}

// sessionBegins responds to a command that was lost with the previous session. Responding any earlier would make the
// program repeat the command while the stick is still unreachable.
func (h *zwaveHost) sessionBegins() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.respondLocked(h.use.programSink, h.host.SessionBegins(time.Since(h.began)))
}

func (h *zwaveHost) gaveUp() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.host.GaveUp()
}

// write passes bytes from the stick's host to the program. It always reports all of p as written. After an error,
// the remaining bytes stay in pending.
func (h *zwaveHost) write(to link.Sink, p []byte) (int, error) {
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

// accepted switches the assist off if a new session begins and the owner has not granted session.AssistBoth.
func (h *zwaveHost) accepted(a session.Accept, from Target) {
	if a.Resumed {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.host.Missed()
	if a.Assist != session.AssistBoth && !h.host.IsOff() {
		h.host.SwitchOff()
		h.refused = true
		h.use.log.Warn("no Z-Wave assist: the device is shared (busy: share), or its host runs an older version; update that host", "node", from.Owner)
	}
}

func (h *zwaveHost) save(to *Saved) {
	h.mu.Lock()
	defer h.mu.Unlock()
	to.Assist = &SavedAssist{Host: h.host.State(), Pending: h.pending, Refused: h.refused}
}

// noteStateLost switches the assist off, because it no longer knows which responses the program is waiting for.
func (h *zwaveHost) noteStateLost() { h.host.SwitchOff() }

// reach returns whether the stick is reachable. It is Missing if the owner has reported it unavailable, or if the
// use has failed to get a session. It is Cut if the session has no stream.
func (h *zwaveHost) reach() zwave.Reach {
	u := h.use
	u.mu.Lock()
	defer u.mu.Unlock()
	hasFailedWithoutSession := !u.hasSession && u.failure != nil
	switch {
	case u.Lines.state.Away() != "" || hasFailedWithoutSession:
		return zwave.Missing
	case u.failure != nil:
		return zwave.Cut
	}
	return zwave.Near
}

func (h *zwaveHost) send(p []byte, written age.Stamp) error {
	u := h.use
	l, err := u.linkAfter(nil)
	if err != nil {
		return err
	}
	before := h.state()
	forward, patience := h.fromProgram(u.programSink, p, h.reach())
	h.noteOff(before)
	if h.gaveUp() {
		l.GiveUp()
		u.nodeIDs.drop()
	}
	for i, part := range forward {
		if _, err := u.send(part, patience[i], written); err != nil {
			return err
		}
	}
	return nil
}

// noteOff logs a message if the assist has just been switched off. before is its previous state.
func (h *zwaveHost) noteOff(before AssistState) {
	if before == AssistOn && h.state() == AssistOff {
		h.use.log.Info("assist is off until the next open", "reason", "bytes that are not a Z-Wave frame")
	}
}
