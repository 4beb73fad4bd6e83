package ash

import (
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

const (
	// repeatMargin is how long after its deadline a command may still be retransmitted. It is less than
	// refuseMargin, so no retransmission follows the refusal.
	repeatMargin = 900 * time.Millisecond
	// ackTimeout is how long a stick may take to acknowledge the last retransmission.
	ackTimeout = lastRepeat
	// awayCheck is how often StickSide checks whether the port is back, while commands are queued.
	awayCheck = 50 * time.Millisecond

	// maxCommands limits the commands that wait to be sent to the stick, and those that wait for a
	// response. A host normally has only one outstanding command.
	maxCommands = 16
	// maxOutbox is the number of queued messages at which StickSide stops acknowledging the stick's frames.
	maxOutbox = 64
)

// StickSide is the state machine on the stick's side of the network. Call Flush after each call of another
// method. It is not safe for concurrent use.
type StickSide struct {
	// IsAway is true while the port is not open. Commands then stay queued until their deadlines.
	IsAway bool

	on             bool
	resetRequested bool // the host has sent RST
	nextRun        uint64
	run            run

	fromHost, fromStick splitter
	commands            []session.Control
	repeatUntil         time.Duration // the command in flight may be retransmitted until this time
	unacknowledged      []sentRecord  // records that were sent, and that the consumer has not acknowledged
	outbox              outbox
	toStick             []byte
}

// run is StickSide's state of the stick since the stick's last reset.
type run struct {
	ID         uint64
	End        end
	Count      uint64 // number of records so far
	LastTaken  uint64 // number of the last command that was sent to the stick
	Unanswered []unanswered
}

type unanswered struct {
	Sequence byte
	Number   uint64
}

type sentRecord struct {
	record
	end uint64 // the session's stream offset after the record
}

// NewStickSide returns a StickSide that is off. seed must be random, so that runs of different sessions have
// different IDs.
func NewStickSide(seed uint64) *StickSide { return &StickSide{nextRun: seed>>1 + 1} }

// IsOn reports whether a run is active.
func (h *StickSide) IsOn() bool { return h.on }

// FromStick handles bytes from the stick.
func (h *StickSide) FromStick(now time.Duration, p []byte) {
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
			// The first RSTACK came from the power-on. A command in flight is still retransmitted.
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

// announce forwards the last bytes of a RSTACK, and makes HostSide begin the run. The control KindZigbeeOn
// also replaces the frame's closing flag, so the host cannot send a command between the RSTACK and the
// start of the run.
func (h *StickSide) announce(rstack []byte) {
	h.outbox.addPlain(rstack[:len(rstack)-1])
	h.sendControl(session.Control{Kind: session.KindZigbeeOn, Number: h.run.ID})
}

// isFresh reports whether the stick has neither sent nor acknowledged DATA. In that state, a reset does
// not change its frame numbers.
func (r *run) isFresh() bool { return r.Count == 0 && r.End.Oldest == 0 }

func (h *StickSide) handleNumbered(now time.Duration, f frame) {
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

// matchResponse returns the number of the command that p responds to, or 0 if there is none. It removes
// the command from r.Unanswered.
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

// FromHost handles plain bytes from the host, and returns the bytes to write to the stick. It may
// return p.
func (h *StickSide) FromHost(p []byte) (forward []byte) {
	if !h.on {
		forward = p
	}

	for len(p) > 0 {
		var raw []byte
		raw, p = h.fromHost.cut(p)
		f, ok := parse(raw)
		isReset := ok && f.control == controlRST

		// Bytes that arrive during a run were sent before the host received the RSTACK. On a cable they
		// would have reached the stick while it was booting, so everything except another RST is
		// dropped.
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

// Control handles a control from the consumer. For KindZigbeeAdopt, call Adopt instead.
func (h *StickSide) Control(c session.Control) {
	switch {
	case !h.on: // a control that reports the end of the run is already in flight to the consumer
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

// Lose ends the run when the stick has lost its frame numbers without sending a RSTACK. The host
// receives ERROR.
func (h *StickSide) Lose() {
	if h.on {
		h.switchOff(session.Control{Kind: session.KindZigbeeLost})
	}
}

func (h *StickSide) drop(c session.Control) {
	if len(h.outbox) < 2*maxOutbox { // a fuller outbox means that the consumer is not reading
		h.sendControl(session.Control{Kind: session.KindZigbeeDropped, Number: c.Number})
	}
}

func (h *StickSide) sendControl(c session.Control) { h.outbox.addControl(c) }

func (h *StickSide) switchOff(why session.Control) {
	h.on = false
	h.commands = nil
	h.unacknowledged = nil
	h.sendControl(why)
}

// Flush handles expired timers, and sends as many queued messages as l has room for. It returns the
// bytes for the stick. The caller may drop bytes that the driver has no room for, because ASH
// retransmits them.
func (h *StickSide) Flush(now time.Duration, l Link) (toStick []byte) {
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

func (h *StickSide) serveStick(now time.Duration) {
	r := &h.run
	switch inFlight := len(r.End.Flight) > 0; {
	case inFlight && now >= h.repeatUntil+ackTimeout:
		// It is unknown whether the stick has received this frame, and a retransmission would be too
		// late.
		h.Lose()
	case now >= r.End.wake() && now <= h.repeatUntil:
		h.toStick = append(h.toStick, cancel) // the driver may have accepted only a part of the frame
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

// IsBlocked reports whether messages are waiting for room in the session. If so, call Flush again soon.
func (h *StickSide) IsBlocked() bool { return len(h.outbox) > 0 }

// Wake returns the time at which Flush must be called again.
func (h *StickSide) Wake(now time.Duration) time.Duration {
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
