package zwave

import (
	"slices"
	"time"
)

// The commands that decide how wide a stick's node IDs are. SetNodeIDType and its response are
//
//	01 | 05 | 00 | 0b | 80 | 1: 8 bits, 2: 16 bits | checksum
//	01 | 05 | 01 | 0b | 80 | 0: refused            | checksum
//
// A stick that lacks the subcommand responds with the subcommand 00 instead.
const (
	apiStarted      = 0x0a
	apiSetup        = 0x0b
	enterBootLoader = 0x27

	setNodeIDType    = 0x80
	setupUnsupported = 0x00
	wideNodeIDs      = 2
)

// maxExchanges is how many times NodeIDs tries to repeat the setting: once, plus the retransmissions of INS12350, 6.3.
const maxExchanges = 1 + maxRepeats

// NodeIDs repeats SetNodeIDType to a stick that may have lost power; see "Node IDs" in the package comment. It runs
// on the consumer, between the program or its Host and the session. It is not safe for concurrent use.
type NodeIDs struct {
	// HasHost says that a Host acknowledges the program's frames, so the stick's ACKs do not arrive here.
	HasHost bool

	isWide bool // the stick has confirmed 16 bits to the program
	asked  byte // the value in the program's unconfirmed SetNodeIDType, or 0

	program     splitter
	holdsFrame  bool          // the program's current frame is being held back
	awaitsUntil time.Duration // until then, the program waits for the ACK of a frame that has passed
	isResetting bool          // the program's last frame was a soft reset

	stick     splitter
	strays    strays
	withholds bool // the stick's current frame is not forwarded before it is complete

	isReachable bool
	isDue       bool // the stick may have lost the setting
	exchanges   int  // how many have failed since isDue was set
	notBefore   time.Duration
	exchange    exchange
	outcome     Outcome
}

// exchange is one wait for the response to SetNodeIDType. It lasts for ackTime at most.
type exchange struct {
	isOpen   bool
	deadline time.Duration
	resendAt time.Duration // when to retransmit after a NAK or CAN; 0 if there was none
	pause    time.Duration // the pause before the next retransmission
	owesACK  bool          // the response has arrived
}

// Outcome is how an attempt to repeat the setting has ended.
type Outcome uint8

// The values of Outcome. The zero value means that no attempt has ended.
const (
	Confirmed   Outcome = iota + 1
	Unconfirmed         // the stick has refused the setting, or has not responded
)

// NodeIDsState is the state of a NodeIDs, to continue it in another use or process.
type NodeIDsState struct {
	IsWide bool // the stick has confirmed 16 bits to the program
	IsDue  bool // the stick may have lost the setting since
	Asked  byte // the value in the program's unconfirmed SetNodeIDType, or 0
}

// NewNodeIDs returns a NodeIDs with the given state, whose stick is not reachable yet.
func NewNodeIDs(s NodeIDsState) NodeIDs {
	return NodeIDs{isWide: s.IsWide, isDue: s.IsDue, asked: s.Asked}
}

// State returns the state for NewNodeIDs.
func (n *NodeIDs) State() NodeIDsState {
	return NodeIDsState{IsWide: n.isWide, IsDue: n.isDue, Asked: n.asked}
}

// Forget ends all repeats, until the stick confirms 16 bits to the program again.
func (n *NodeIDs) Forget() { n.isWide = false }

// Lost must be called when the session ends or the stick is unplugged.
func (n *NodeIDs) Lost() {
	n.isReachable = false
	n.isDue = true
	n.exchanges = 0
	n.notBefore = 0
	n.exchange = exchange{}
	n.Missed()
}

// Missed drops an incomplete frame from the stick. Call it when bytes from the stick were lost.
func (n *NodeIDs) Missed() {
	n.stick.buf = nil
	n.withholds = false
}

// SetReach says whether frames reach the stick now. The time for the stick's response starts again after an outage.
func (n *NodeIDs) SetReach(now time.Duration, reach Reach) {
	n.isReachable = reach == Near
	n.exchange.deadline = now + ackTime
}

// IsHolding reports whether the caller must keep the held bytes from FromProgram. Otherwise it must send them before
// any others.
func (n *NodeIDs) IsHolding() bool {
	awaitsFirstExchange := n.isWide && n.isDue && n.exchanges == 0
	return n.exchange.isOpen || awaitsFirstExchange
}

// IsTransparent reports whether FromStick returns its input, at least until the next call of Lost.
func (n *NodeIDs) IsTransparent() bool {
	mayExchange := n.exchange.isOpen || (n.isWide && n.isDue)
	return !mayExchange && !n.withholds
}

// Outcome returns the outcome of an attempt that has ended since the last call. Call it after each Tick.
func (n *NodeIDs) Outcome() Outcome {
	outcome := n.outcome
	n.outcome = 0
	return outcome
}

// FromProgram divides the program's bytes into those that pass now, and the frames that must wait while IsHolding is
// true. ACKs always pass, because the stick accepts no frame while it waits for one. So does the rest of a frame
// whose start has passed.
func (n *NodeIDs) FromProgram(now time.Duration, data []byte) (pass, held []byte) {
	for i, b := range data {
		if !n.program.isInFrame(now) {
			n.holdsFrame = b == sof && n.IsHolding()
		}
		for _, p := range n.program.split(now, data[i:i+1]) {
			n.noteProgram(now, p)
		}

		if n.holdsFrame {
			held = append(held, b)
		} else {
			pass = append(pass, b)
		}
	}

	if !n.IsHolding() {
		n.holdsFrame = false
		return data, nil
	}
	return pass, held
}

func (n *NodeIDs) noteProgram(now time.Duration, p piece) {
	if p.kind == foreign {
		n.noteOtherProtocol()
	}
	if p.kind != sof {
		return
	}

	if !n.holdsFrame && !n.HasHost {
		n.awaitsUntil = now + ackTime
	}
	if value, ok := nodeIDTypeIn(p.data, request); ok {
		n.asked = value
	}

	// The stick may leave the USB bus before it can say that it has restarted. A program that has got the ACK for
	// its reset expects 8 bits.
	n.isResetting = command(p.data) == softReset
	if command(p.data) == enterBootLoader || (n.isResetting && n.HasHost) {
		n.Forget()
	}
}

func (n *NodeIDs) noteOtherProtocol() {
	n.Forget()
	n.asked = 0
	n.exchange = exchange{}
}

// FromStick returns the stick's bytes without its replies to the frames from Tick.
func (n *NodeIDs) FromStick(now time.Duration, data []byte) (forward []byte) {
	for i, b := range data {
		if !n.stick.isInFrame(now) {
			if n.withholds { // the rest of that frame never came
				forward = append(forward, n.stick.flush(nil)...)
			}
			n.withholds = b == sof && n.exchange.isOpen
		}

		pieces := n.stick.split(now, data[i:i+1])
		if len(pieces) == 0 {
			if !n.withholds {
				forward = append(forward, b)
			}
			continue
		}

		switch p := pieces[0]; {
		case n.takesReply(now, p):
		case n.withholds:
			n.noteStick(p)
			forward = append(forward, p.data...)
		default:
			n.noteStick(p)
			forward = append(forward, b)
		}
		n.withholds = false
	}
	return forward
}

// takesReply handles p if it is a reply to the frame from Tick, and reports whether it is.
func (n *NodeIDs) takesReply(now time.Duration, p piece) bool {
	e := &n.exchange
	if !e.isOpen {
		return false
	}

	switch p.kind {
	case ack:
		return true
	case nak, can:
		e.resendAt = now + e.pause
		e.pause = min(2*e.pause, ackTime)
		return true
	case sof:
		result, isResponse := nodeIDTypeIn(p.data, response)
		isOurs := n.withholds && (isResponse || isUnsupported(p.data))
		if !isOurs {
			return false
		}
		e.owesACK = true
		n.isDue = false
		n.outcome = Confirmed
		if result == 0 {
			n.outcome = Unconfirmed
			n.Forget()
		}
		return true
	}
	return false
}

func (n *NodeIDs) noteStick(p piece) {
	isAck := p.kind == ack || (p.kind == foreign && isResetACK(p.data[0]))
	if isAck && n.isResetting {
		n.isResetting = false
		n.Forget()
	}
	if p.kind == foreign {
		if n.strays.add(p.data[0]) {
			n.strays = strays{}
			n.noteOtherProtocol()
		}
		return
	}

	n.strays.drain()
	switch p.kind {
	case ack, nak, can:
		n.awaitsUntil = 0
	case sof:
		n.strays.count = 0
		n.noteStickFrame(p.data)
	}
}

func (n *NodeIDs) noteStickFrame(frame []byte) {
	if frame[2] == request && command(frame) == apiStarted {
		n.Forget() // the program sees this frame too, and repeats the setting itself
	}

	result, isResponse := nodeIDTypeIn(frame, response)
	if !isResponse {
		return
	}

	isLateReply := n.asked == 0 && n.isDue && n.exchanges > 0
	if result != 0 && isLateReply {
		n.outcome = Confirmed
	}
	if result != 0 && n.asked != 0 {
		n.isWide = n.asked == wideNodeIDs
	}
	n.asked = 0
	n.isDue = n.isDue && result == 0
}

// Deadline returns when to call Tick. Call it again after each other method. ok is false if no call is necessary.
func (n *NodeIDs) Deadline() (at time.Duration, ok bool) {
	switch e := n.exchange; {
	case !n.isReachable:
		return 0, false
	case e.owesACK, n.outcome != 0:
		return 0, true
	case e.isOpen && e.resendAt != 0 && n.isWide:
		return min(e.resendAt, e.deadline), true
	case e.isOpen:
		return e.deadline, true
	}

	at = max(n.notBefore, n.awaitsUntil)
	if len(n.program.buf) > 0 && !n.holdsFrame {
		at = max(at, n.program.begun+frameTime+1)
	}
	return at, n.isWide && n.isDue
}

// Tick returns the bytes to send to the stick now, before any held bytes.
func (n *NodeIDs) Tick(now time.Duration) (toStick []byte) {
	if at, ok := n.Deadline(); ok && now >= at {
		toStick = n.advance(now)
	}
	n.holdsFrame = n.holdsFrame && n.IsHolding()
	return toStick
}

func (n *NodeIDs) advance(now time.Duration) (toStick []byte) {
	switch e := &n.exchange; {
	case e.owesACK:
		*e = exchange{}
		return []byte{ack}
	case n.outcome != 0: // the caller only has to fetch it
		return nil
	case !e.isOpen:
		*e = exchange{isOpen: true, deadline: now + ackTime, pause: pauseFirst}
	case now < e.deadline:
		e.resendAt = 0
	default:
		n.failExchange(now)
		return nil
	}
	return build(request, apiSetup, setNodeIDType, wideNodeIDs)
}

// failExchange lets the held frames pass, and leaves them time for their ACK before the next exchange.
func (n *NodeIDs) failExchange(now time.Duration) {
	n.exchange = exchange{}
	n.exchanges++
	n.notBefore = now + ackTime
	if n.exchanges == maxExchanges && n.isWide {
		n.isDue = false
		n.outcome = Unconfirmed
	}
}

// nodeIDTypeIn returns the value in a SetNodeIDType frame of the given kind. ok is false for all other frames.
func nodeIDTypeIn(frame []byte, kind byte) (value byte, ok bool) {
	if len(frame) < 7 || !slices.Equal(frame[2:5], []byte{kind, apiSetup, setNodeIDType}) {
		return 0, false
	}
	return frame[5], true
}

// isUnsupported reports whether frame says that the stick lacks SetNodeIDType.
func isUnsupported(frame []byte) bool {
	return len(frame) >= 7 && slices.Equal(frame[2:6], []byte{response, apiSetup, setupUnsupported, setNodeIDType})
}
