package ash

import (
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// leave switches off for bytes of the host, which go to the stick.
func (h *Near) leave(raw []byte) {
	h.stopFar()
	h.s.Lost = false
	h.finish()
	h.outbox.addPlain(raw)
}

// stopFar ends the run at the owner.
func (h *Near) stopFar() {
	if h.s.Mode == modeOn {
		h.outbox.addControl(session.Control{Kind: session.KindZigbeeOff})
	}
}

// passPlain gives bytes of the stick to the host, but no frame with a wrong number.
func (h *Near) passPlain(now time.Duration, p []byte) {
	s := &h.s
	for len(p) > 0 && s.Parted {
		raw, rest := s.FromOwner.cut(p)
		piece := p[:len(p)-len(rest)]
		p = rest
		f, ok := parse(raw)
		switch {
		case !ok || !f.isNumbered():
			s.ToHost = append(s.ToHost, piece...)
		case now >= s.PartedAt && !s.Lost:
			if s.Mode == modeOff {
				s.FromHost = splitter{} // these bytes have passed already
			}
			h.tellError()
		}
		if ok && f.control == controlRSTACK {
			if s.Mode == modeFailed {
				h.leave(s.FromHost.take())
			}
			s.Parted = false
		}
	}
	s.ToHost = append(s.ToHost, p...)
}

// tellError makes the host reset the stick.
func (h *Near) tellError() {
	s := &h.s
	h.reset = h.reset || s.Mode != modeFailed || !s.Lost
	s.Mode, s.Lost = modeFailed, true
	if len(s.ToHost) <= maxPending {
		s.ToHost = append(s.ToHost, errorFrame()...)
	}
}

// fail ends the run. The host gets the frames that wait, and then ERROR.
func (h *Near) fail(now time.Duration) {
	h.stopFar()
	h.beginEnding(now, true)
}

func (h *Near) beginEnding(now time.Duration, isLost bool) {
	s := &h.s
	s.Mode, s.Lost, s.EndBy, s.Commands.Waiting = modeEnding, isLost, now+endingPatience, nil
}

// finish forgets the run. Flush passes the tail on.
func (h *Near) finish() {
	s := &h.s
	s.Mode, s.Parted, s.End, s.Backlog, s.backlogSize = modeOff, true, end{}, nil, 0
	s.Commands.Waiting, s.Commands.Refusing = nil, false
}

func (h *Near) finishEnding(now time.Duration) {
	s := &h.s
	h.finish()
	if s.Lost {
		h.tellError()
	} else {
		h.outbox.addPlain(s.FromHost.take())
	}
	h.passTail(now)
}

func (h *Near) passTail(now time.Duration) {
	tail := h.s.Tail
	h.s.Tail = nil
	h.passPlain(now, tail)
}
