package ash

import (
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

const (
	// repeatMargin is how long after its deadline a command may still be repeated. It is less than
	// refuseMargin, so no repeat comes after the refusal.
	repeatMargin = 900 * time.Millisecond
	// ackTimeout is how long a stick may take to acknowledge the last repeat.
	ackTimeout = lastRepeat
	// awayCheck is how often waiting commands look whether the port is back.
	awayCheck = 50 * time.Millisecond

	maxCommands = 16 // that wait for the stick, or for its answer; a host has one
	maxOutbox   = 64 // messages; then the stick gets no acknowledgement
)

// Far is the half beside the stick. After each other call, call Flush. It is not safe for concurrent use.
type Far struct {
	// IsAway says that the port is not open. Commands wait meanwhile, until their deadlines.
	IsAway bool

	on             bool
	resetRequested bool // the host has sent RST
	nextRun        uint64
	run            run

	fromHost, fromStick splitter
	commands            []session.Control
	repeatUntil         time.Duration // for the command in flight
	unacknowledged      []sentRecord  // in the session, and not acknowledged yet
	outbox              outbox
	toStick             []byte
}

// run is what Far knows of the stick since its reset.
type run struct {
	ID         uint64
	End        end
	Count      uint64 // of records
	LastTaken  uint64 // number of the last command that was sent to the stick
	Unanswered []unanswered
}

type unanswered struct {
	Sequence byte
	Number   uint64
}

type sentRecord struct {
	record
	end uint64 // offset in the session
}

// NewFar returns a half that is off. seed must be random, so that runs of different sessions differ.
func NewFar(seed uint64) *Far { return &Far{nextRun: seed>>1 + 1} }

// IsOn reports whether there is a run.
func (h *Far) IsOn() bool { return h.on }

// FromStick takes bytes of the stick.
func (h *Far) FromStick(now time.Duration, p []byte) {
	for len(p) > 0 {
		raw, rest := h.fromStick.cut(p)
		piece := p[:len(p)-len(rest)]
		p = rest
		f, ok := parse(raw)
		isResetAck := ok && f.control == controlRSTACK
		switch {
		case isResetAck && !h.on && h.resetRequested:
			h.on = true
			h.resetRequested = false
			h.run = run{ID: h.nextRun}
			h.nextRun++
			h.announce(piece)
		case !h.on:
			h.outbox.addPlain(piece)
		case ok && f.isNumbered():
			h.handleNumbered(now, f)
		case isResetAck && h.run.isFresh() && len(h.outbox) < maxOutbox:
			// The first RSTACK was that of the power-on. A command in flight is still repeated.
			h.sendControl(session.Control{Kind: session.KindZigbeeOff})
			h.announce(raw)
		case ok:
			h.switchOff(session.Control{Kind: session.KindZigbeeOff})
			h.outbox.addPlain(raw)
		case len(content(raw)) > 0:
			h.run.End.reject(&h.toStick)
		}
	}
}

// announce passes the last bytes of a RSTACK on, and begins the run at Near. One control is both the flag and
// the switch, so no command can come between them.
func (h *Far) announce(rstack []byte) {
	h.outbox.addPlain(rstack[:len(rstack)-1])
	h.sendControl(session.Control{Kind: session.KindZigbeeOn, Number: h.run.ID})
}

// isFresh reports whether the stick has neither sent nor acknowledged DATA. Then a reset does not change its numbers.
func (r *run) isFresh() bool { return r.Count == 0 && r.End.Oldest == 0 }

func (h *Far) handleNumbered(now time.Duration, f frame) {
	e := &h.run.End
	switch {
	case !e.handleAck(now, &h.toStick, f):
	case f.control >= controlNAK && now <= h.repeatUntil:
		e.repeat(now, &h.toStick)
	case f.isData() && len(h.outbox) < maxOutbox && e.handleData(&h.toStick, f):
		h.outbox = append(h.outbox, message{record: &record{Count: h.run.Count, Command: h.run.matchResponse(f.data), Frame: f.data}})
		h.run.Count++
		if startsBootloader(f.data) {
			h.switchOff(session.Control{Kind: session.KindZigbeeOff, Bits: session.ZigbeeBootloader})
		}
	}
}

// matchResponse returns the number of the command that p answers; 0: none.
func (r *run) matchResponse(p []byte) (number uint64) {
	r.Unanswered = slices.DeleteFunc(r.Unanswered, func(u unanswered) bool {
		if isCallback(p) || u.Sequence != p[0] {
			return false
		}
		number = u.Number
		return true
	})
	return number
}

// FromHost takes plain bytes of the host, and returns those that the stick gets. It may return p.
func (h *Far) FromHost(p []byte) (forward []byte) {
	if !h.on {
		forward = p
	}
	for len(p) > 0 {
		var raw []byte
		raw, p = h.fromHost.cut(p)
		f, ok := parse(raw)
		isReset := ok && f.control == controlRST
		// During a run these bytes have crossed the RSTACK. On a cable they would have met a
		// stick that is booting, so only another RST counts.
		if isReset && h.on {
			h.switchOff(session.Control{Kind: session.KindZigbeeOff})
			forward = append(f.appendTo([]byte{cancel}), p...)
		}
		isStray := !ok && len(content(raw)) > 0
		if !h.on && (isReset || isStray) {
			h.resetRequested = isReset
		}
	}
	return forward
}

// Control takes a control of the consumer. For KindZigbeeAdopt call Adopt.
func (h *Far) Control(c session.Control) {
	switch {
	case !h.on: // the consumer learns that from a control that is on its way
	case c.Kind == session.KindZigbeeOff:
		held := h.fromStick.drain()
		h.switchOff(session.Control{Kind: session.KindZigbeeOff})
		h.outbox.addPlain(held)
	case c.Kind != session.KindZigbeeCommand:
	case len(h.commands) < maxCommands && isEZSP([]byte(c.Frame)):
		h.commands = append(h.commands, c)
	default:
		h.drop(c)
	}
}

// Lose ends the run of a stick that has lost its numbers without a RSTACK. The host gets ERROR.
func (h *Far) Lose() {
	if h.on {
		h.switchOff(session.Control{Kind: session.KindZigbeeLost})
	}
}

func (h *Far) drop(c session.Control) {
	if len(h.outbox) < 2*maxOutbox { // else the consumer reads nothing
		h.sendControl(session.Control{Kind: session.KindZigbeeDropped, Number: c.Number})
	}
}

func (h *Far) sendControl(c session.Control) { h.outbox.addControl(c) }

func (h *Far) switchOff(why session.Control) {
	h.on = false
	h.commands = nil
	h.unacknowledged = nil
	h.sendControl(why)
}

// Flush does what is due, and gives l the messages that it has room for. It returns the bytes for the
// stick. The caller may drop those that the driver has no room for: ASH repeats them.
func (h *Far) Flush(now time.Duration, l Link) (toStick []byte) {
	if h.on {
		h.serveStick(now)
	}
	h.outbox.flush(func(m *message) bool {
		if m.record == nil {
			m.control.ClockMillis = millis(now)
			return m.offer(l)
		}
		end := l.OfferLasting(m.record.encode(now))
		if end != 0 && h.on {
			h.unacknowledged = append(h.unacknowledged, sentRecord{*m.record, end})
		}
		return end != 0
	})
	_, acknowledged := l.Offsets()
	for len(h.unacknowledged) > 0 && h.unacknowledged[0].end <= acknowledged {
		h.unacknowledged = h.unacknowledged[1:]
	}
	toStick, h.toStick = h.toStick, nil
	return toStick
}

func (h *Far) serveStick(now time.Duration) {
	r := &h.run
	switch inFlight := len(r.End.Flight) > 0; {
	case inFlight && now >= h.repeatUntil+ackTimeout:
		// Nobody knows whether the stick has counted this frame, and a repeat would be late.
		h.Lose()
	case now >= r.End.wake() && now <= h.repeatUntil:
		h.toStick = append(h.toStick, cancel) // the driver may have taken only a part of the frame
		r.End.repeat(now, &h.toStick)
	case now >= r.End.wake():
		r.End.RepeatAt = Never
	}
	for len(h.commands) > 0 {
		c := h.commands[0]
		switch deadline := fromMillis(c.ClockMillis); {
		case now >= deadline:
			h.drop(c)
		case len(r.End.Flight) > 0 || h.IsAway:
			return
		default:
			r.End.send(now, &h.toStick, []byte(c.Frame))
			r.Unanswered = append(r.Unanswered[max(0, len(r.Unanswered)-maxCommands+1):], unanswered{c.Frame[0], c.Number})
			r.LastTaken = c.Number
			h.repeatUntil = deadline + repeatMargin
		}
		h.commands = h.commands[1:]
	}
}

// IsBlocked reports whether messages wait for room in the session. Then call Flush again soon.
func (h *Far) IsBlocked() bool { return len(h.outbox) > 0 }

// Wake returns when Flush is due again.
func (h *Far) Wake(now time.Duration) time.Duration {
	if !h.on {
		return Never
	}
	at := h.run.End.wake()
	if len(h.run.End.Flight) > 0 {
		at = min(at, h.repeatUntil+ackTimeout)
	}
	if len(h.commands) > 0 {
		at = min(at, now+awayCheck)
	}
	return at
}
