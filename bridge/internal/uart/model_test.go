package uart_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/serialspan/serialspan/bridge/internal/uart"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/tests/seeds"
)

// pins models a port's modem outputs. Opening and closing do not affect the fixed ones.
type pins struct {
	on, fixed, fixedOn line.ModemLines
	breaking           bool
}

func (p *pins) raises() line.ModemLines { return line.ModemOutputs&^p.fixed | p.fixedOn }

func (p *pins) do(c session.Control) {
	switch {
	case c.Kind == session.KindBreak:
		p.breaking = c.Millis == 0 && c.Bits != 0
	case c.Kind != session.KindModem:
	case c.AtClose:
		p.on &= p.fixed
	case c.AtOpen:
		p.on |= p.raises()
	default:
		p.on = p.on&^line.ModemLines(c.Mask) | line.ModemLines(c.Bits&c.Mask)
	}
}

// message is a control in flight to the consumer, with the ACK that precedes it.
type message struct {
	c     session.Control // a zero Kind means a bare ACK
	acked uint64
}

// history applies the same program calls to a model of a local cable and to a State. The simulated owner's chip
// rounds the baud rate and does not support mark parity.
type history struct {
	*testing.T
	random *rand.Rand
	log    [][]any // each entry holds the arguments, followed by the format string

	cable     pins
	cableLine line.Settings // zero if no settings were requested or the last were refused
	isOpen    bool
	hasBegun  bool // the program has started

	state       *uart.State
	sent, acked uint64
	hasSession  bool
	requests    map[uint64]*uart.Request // requests in the current session, by offset
	toOwner     []session.Control
	toConsumer  []message

	isAway  bool
	port    pins
	line    line.Settings
	applied uint64
	refused map[uint64]bool
}

func (h *history) note(format string, args ...any) {
	h.log = append(h.log, append(args, format))
}

func (h *history) fail(format string, args ...any) {
	for _, entry := range h.log {
		h.Logf(entry[len(entry)-1].(string), entry[:len(entry)-1]...)
	}
	h.Fatalf("fixed: %v: %s", h.cable.fixed, fmt.Sprintf(format, args...))
}

func (h *history) catchUp() {
	for h.state.IsDue() {
		h.note("restates %+v", h.state.Due())
		h.toOwner = append(h.toOwner, h.state.Due())
		h.sent++
		h.state.Restated(h.sent)
	}
}

func (h *history) send(c session.Control) {
	h.catchUp()
	h.note("program %+v", c)
	h.cable.do(c)
	c, err := h.state.Prepare(c)
	if err != nil || c.Kind == 0 {
		h.fail("the control is not sent: %v", err)
	}
	h.toOwner = append(h.toOwner, c)
	h.sent++
	h.requests[h.sent] = h.state.Sent(c, h.sent, h.acked)
}

func (h *history) someLine() line.Settings {
	return line.Settings{Baud: []uint32{9600, 57600, 115200, 250000}[h.random.IntN(4)], DataBits: 8, Parity: line.Parity(h.random.IntN(2))}
}

// program makes one random call. It never changes a fixed line, because a new session would revert that after a
// close.
func (h *history) program() {
	switch n := h.random.IntN(12); {
	case !h.isOpen:
		h.isOpen = true
		h.send(uart.Opened())
	case n < 2:
		if h.isOpen = false; h.cable.breaking {
			h.send(uart.EndBreak())
		}
		if n == 0 {
			h.send(uart.Closed())
		}
	case n < 4:
		h.cableLine = h.someLine()
		h.send(uart.SetLine(h.cableLine))
	case n == 4:
		h.cableLine = line.Settings{}
		h.send(uart.SetLine(line.Settings{Baud: 1200, DataBits: 8, Parity: line.ParityMark}))
	case n < 8:
		h.send(uart.Drive(line.ModemLines(h.random.IntN(4))&^h.cable.fixed, line.ModemLines(h.random.IntN(4))))
	case n == 8:
		h.send(uart.BeginBreak())
	case n == 9:
		h.send(uart.EndBreak())
	case n == 10 && !h.cable.breaking:
		h.send(uart.Break(1))
	default:
		h.send(uart.Drain())
	}
}

func (h *history) tell(c session.Control) {
	h.toConsumer = append(h.toConsumer, message{c, h.applied})
}

func (h *history) tellModem() {
	h.tell(session.Control{Kind: session.KindModem, Mask: 0x3f, Bits: uint64(h.port.on)})
}

func (h *history) setLine(s line.Settings) (isRefused bool) {
	if isRefused = s.Parity == line.ParityMark; !isRefused {
		h.line = s
		h.line.Baud += s.Baud / 600
	}
	return isRefused
}

// owner applies the next pending control.
func (h *history) owner() {
	c := h.toOwner[0]
	h.toOwner = h.toOwner[1:]
	h.note("owner %+v", c)

	if c.Kind == session.KindLine {
		s, _ := line.Parse(c.Line)
		if h.refused[h.applied+1] = h.setLine(s); h.refused[h.applied+1] {
			h.tell(session.Control{Kind: session.KindFailed, Cause: session.CauseRefused, Line: h.line.String()})
		}
	} else {
		if !h.isAway || c.Kind == session.KindModem {
			h.port.do(c)
		}
		if h.isAway && !c.AtClose && !c.AtOpen {
			h.refused[h.applied+1] = c.Kind == session.KindBreak && c.Millis != 0
			h.tell(session.Control{Kind: session.KindFailed, Cause: session.CauseAway, Text: "device is gone"})
		}
	}

	h.applied++
	if h.tell(session.Control{}); c.Kind == session.KindModem && !h.isAway {
		h.tellModem()
	}
}

// consumer handles the next message and checks the result of each control that it acknowledges.
func (h *history) consumer() {
	m := h.toConsumer[0]
	h.toConsumer = h.toConsumer[1:]
	h.note("consumer %+v", m)
	for h.acked < m.acked {
		h.acked++
		if r := h.requests[h.acked]; r != nil && (r.Err != nil) != h.refused[h.acked] {
			h.fail("%+v has the result %v", r.Control, r.Err)
		} else if r != nil && r.Err != nil && errors.Is(r.Err, uart.ErrRefused) != (r.Control.Kind == session.KindLine) {
			h.fail("%+v has the wrong error %v", r.Control, r.Err)
		}
	}
	if m.c.Kind != 0 {
		h.state.Received(m.c, h.acked)
		h.catchUp()
	}
}

func (h *history) endSession() {
	h.state.NewSession()
	h.sent, h.acked, h.applied, h.toOwner, h.toConsumer, h.hasSession = 0, 0, 0, nil, nil, false
	h.requests, h.refused = map[uint64]*uart.Request{}, map[uint64]bool{}
	h.isAway, h.port.breaking = false, false
}

// beginSession responds to an OPEN with a new session. The program may make more calls while the OPEN is in
// flight.
func (h *history) beginSession() {
	open := session.Open{Resume: h.hasSession}
	h.state.Describe(&open)
	h.note("OPEN: resume %v, line %q, unopened %v, restates %v", open.Resume, open.Line, open.Unopened, open.Restates)

	wanted, isQuiet := h.cable.on, h.hasSession
	for h.hasBegun && h.random.IntN(3) == 0 {
		h.program()
		isQuiet = false
	}

	if h.hasSession {
		h.endSession()
	}
	h.setLine(line.Default())
	if s, err := line.Parse(open.Line); err == nil {
		h.setLine(s)
	}

	accept := session.Accept{Line: h.line.String(), Capabilities: []string{session.CapabilityModem}}
	before := h.port.on
	h.port.on = h.port.raises()
	accept.Raises = uint64(h.port.raises())
	if open.Unopened {
		h.port.on &= h.port.fixed
	}
	kept := line.ModemLines(open.Restates)
	if h.port.on = h.port.on&^kept | before&kept; isQuiet && h.port.on&^before&^wanted != 0 {
		h.fail("the new session makes a pulse: %v", h.port.on)
	}

	h.hasSession = true
	h.state.Accepted(accept, 0)
	h.catchUp()
	h.tellModem()
}

func (h *history) replug() {
	h.isAway, h.port.breaking = !h.isAway, false
	h.note("away: %v", h.isAway)
	if h.isAway {
		h.tell(session.Control{Kind: session.KindPort, Bits: session.PortAway})
	} else {
		h.tell(session.Control{Kind: session.KindPort, Bits: session.PortOpen})
		h.tellModem()
	}
}

// rest delivers all pending messages, then checks that the port and the Status match the cable.
func (h *history) rest() {
	if !h.hasSession {
		h.beginSession()
	}
	if h.isAway {
		h.replug()
	}

	for len(h.toOwner)+len(h.toConsumer) > 0 {
		if len(h.toOwner) > 0 {
			h.owner()
		} else {
			h.consumer()
		}
	}

	s := h.state.Status()
	switch {
	case h.port != h.cable:
		h.fail("the port has %+v, the cable %+v", h.port, h.cable)
	case s.On != h.cable.on || s.IsBreaking != h.cable.breaking || s.Away != "":
		h.fail("the status is %+v, the cable has %+v", s, h.cable)
	case !s.Line.Near(h.line):
		h.fail("the status has %v, the port %v", s.Line, h.line)
	case !h.cableLine.IsZero() && (s.Line != h.cableLine || s.Problem != nil):
		h.fail("the status has %v and the problem %v, the cable %v", s.Line, s.Problem, h.cableLine)
	}
}

// otherSetsLine simulates another consumer changing the line settings of a shared device.
func (h *history) otherSetsLine() {
	h.rest()
	h.setLine(h.someLine())
	h.cableLine = line.Settings{}
	h.note("another sets %v", h.line)
	h.tell(session.Control{Kind: session.KindFailed, Cause: session.CauseChanged, Line: h.line.String(), Text: "set by attic"})
}

// restart saves and restores the State, as an agent restart does.
func (h *history) restart() {
	h.rest()
	h.note("restart")
	next := uart.NewState(uart.Config{})
	next.Restore(h.state.Save())
	h.state = next
	next.Describe(&session.Open{Resume: true})
	accept := session.Accept{Resumed: true, Line: h.line.String(), Capabilities: []string{session.CapabilityModem}, Raises: uint64(h.port.raises())}
	if next.Accepted(accept, h.acked); next.IsDue() {
		h.fail("a resumed session restates %+v", next.Due())
	}
	h.tellModem()
}

func TestStateMatchesCableModel(t *testing.T) {
	for seed := range seeds.Few(t, 4000) {
		random := rand.New(rand.NewPCG(seed, 0))
		h := &history{T: t, random: random, state: uart.NewState(uart.Config{Unopened: true})}
		if h.endSession(); random.IntN(2) == 0 {
			h.cable.fixed = line.ModemLines(random.IntN(4))
			h.cable.fixedOn = h.cable.fixed & line.ModemLines(random.IntN(4))
		}
		h.cable.on = h.cable.fixedOn
		h.port = h.cable
		h.rest() // a program starts only after the owner has reported the modem lines
		h.hasBegun = true

		for range 60 {
			switch n := random.IntN(40); {
			case n < 14:
				h.program()
			case n < 23 && h.hasSession && len(h.toOwner) > 0:
				h.owner()
			case n < 33 && len(h.toConsumer) > 0:
				h.consumer()
			case n == 33:
				h.beginSession()
			case n == 34 && h.hasSession:
				h.note("CLOSE")
				h.endSession()
			case n == 35 && h.hasSession:
				h.replug()
			case n == 36:
				h.otherSetsLine()
			case n == 37:
				h.restart()
			case n == 38:
				h.rest()
			}
		}

		h.rest()
	}
}
