package ftdi

import (
	"cmp"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
)

// These are the kinds of control requests, as given by bmRequestType without its recipient bits.
const (
	standardOut = 0x00
	standardIn  = 0x80
	vendorOut   = 0x40
	vendorIn    = 0xc0
	recipient   = 0x1f
)

// These are the standard requests (USB 2.0, table 9-4). vhci-hcd handles SET_ADDRESS itself.
const (
	getStatus        = 0
	clearFeature     = 1
	getDescriptor    = 6
	getConfiguration = 8
	setConfiguration = 9
	setInterface     = 11
)

// FTDI's requests.
const (
	requestReset      = 0
	requestModem      = 1
	requestFlow       = 2
	requestBaud       = 3
	requestData       = 4
	requestStatus     = 5
	requestEventChar  = 6
	requestSetLatency = 9
	requestGetLatency = 10
)

// The kernel sends requestModem with these values when it opens and closes the tty. They switch both DTR
// and RTS.
const (
	bothOn  = 0x0303
	bothOff = 0x0300
)

// step records the progress of a sequence of requests that may be the kernel opening or closing the tty.
type step uint8

const (
	stepNone    step = 0
	stepOpened  step = 1 // the bulk-IN URBs of an open have arrived
	stepNoFlow  step = 2 // FLOW (none) has arrived without DATA or BAUD before it
	stepDropped step = 3 // MODEM (both off) has followed that FLOW
)

// control handles a request on endpoint 0.
func (c *Chip) control(now time.Duration, cmd command) {
	s, r := &c.state, cmd.setup
	var data []byte // the request is refused if data stays nil
	switch kind := r.kind &^ recipient; {
	case cmd.isIn != (kind&standardIn != 0):
	case kind == standardIn && r.request == getDescriptor:
		data = c.identity.descriptor(uint8(r.value>>8), uint8(r.value))
	case kind == standardIn && r.request == getStatus:
		data = []byte{0, 0}
	case kind == standardIn && r.request == getConfiguration:
		data = []byte{1}
	case kind == vendorIn && r.request == requestGetLatency:
		data = []byte{s.Latency}
	case kind == vendorIn && r.request == requestStatus:
		if s.SettleAt != 0 { // the kernel never reads the inputs during a close, so this is not a close
			c.endSteps()
		}
		if s.InputsBy != 0 && len(s.Polls) < maxPending {
			s.Polls = append(s.Polls, cmd.urb)
			return
		}
		status := statusOf(s.Inputs)
		data = status[:]
	case kind == standardOut && isAcceptedStandardRequest(r.request),
		kind == vendorOut && c.set(now, r):
		data = []byte{}
	}

	c.completeControl(cmd.urb, data)
}

// isAcceptedStandardRequest reports whether the chip acknowledges this standard OUT request. Such a
// request has no effect on the chip.
func isAcceptedStandardRequest(request uint8) bool {
	return request == setConfiguration || request == setInterface || request == clearFeature
}

// completeControl completes a control request with data. If data is nil, it refuses the request.
func (c *Chip) completeControl(to urb, data []byte) {
	if data == nil {
		c.out = appendReply(c.out, retSubmit, to.Number, statusStall, 0)
		return
	}
	data = data[:min(uint32(len(data)), to.Length)]
	c.out = append(appendReply(c.out, retSubmit, to.Number, statusOK, len(data)), data...)
}

// set executes one of FTDI's vendor requests, and reports whether the request is valid.
func (c *Chip) set(now time.Duration, r setup) bool {
	s := &c.state
	if c.isKernelStep(now, r) {
		return true
	}

	c.endSteps()
	switch r.request {
	case requestReset:
		if r.value == 0 { // 0 starts an open; the other values purge buffers, which this chip does not have
			c.close()
		}
	case requestModem:
		c.push(Event{Kind: Driven, Mask: outputsOf(r.value >> 8), On: outputsOf(r.value)})
	case requestFlow:
		s.Line.Flow = flowOf(r.index)
		c.reportLine()
	case requestBaud:
		s.Line.Baud = baudOf(uint32(r.index&1)<<16 | uint32(r.value))
		s.IsStaged = true
	case requestData:
		return c.setData(r.value)
	case requestSetLatency:
		s.Latency = uint8(r.value)
	case requestEventChar: // nothing to do, because this chip never buffers received bytes
	default:
		return false
	}
	return true
}

// isKernelStep reports whether a request may be part of the kernel's open or close sequence. If so, it
// also handles the request.
func (c *Chip) isKernelStep(now time.Duration, r setup) bool {
	switch s := &c.state; {
	case !s.IsOpen:
		return false
	case r.request == requestModem && r.value == bothOn && s.Step == stepOpened:
		s.Step = stepNone // nothing to report, because the owner sets the outputs for each new session
	case r.request == requestFlow && flowOf(r.index) == line.FlowNone && !s.IsStaged:
		c.endSteps()
		s.Step = stepNoFlow
		s.SettleAt = now + closeTimeout
	case r.request == requestModem && r.value == bothOff && s.Step == stepNoFlow:
		c.push(Event{Kind: Dropped})
		s.Step = stepDropped
		s.SettleAt = now + closeTimeout
	default:
		return false
	}
	return true
}

// settle reports the pending steps as the program's own requests. If only FLOW has arrived, Step is
// kept, so that a slow close can still be recognised.
func (c *Chip) settle() {
	s := &c.state
	if s.SettleAt == 0 {
		return
	}
	s.Line.Flow = line.FlowNone
	s.SettleAt = 0
	c.reportLine()
	if s.Step == stepDropped {
		c.push(Event{Kind: Driven, Mask: line.ModemOutputs})
		s.Step = stepNone
	}
}

// endSteps abandons a possible open or close sequence. It is called for any request that cannot be part
// of one.
func (c *Chip) endSteps() {
	c.settle()
	c.state.Step = stepNone
}

func (c *Chip) reportLine() {
	c.state.IsStaged = false
	c.push(Event{Kind: LineSet, Line: c.state.Line})
}

// setData handles the DATA request, which carries the data bits, parity, stop bits and the break state.
// It reports whether the values are valid.
func (c *Chip) setData(value uint16) bool {
	s := &c.state
	next := s.Line
	next.DataBits = uint8(value)
	next.Parity = line.Parity(value >> 8 & 7)
	next.StopBits = line.StopBits(value >> 11 & 3) // package line numbers parity and stop bits in the same way as FTDI
	// The driver sends 0 for CS5.
	next.DataBits = cmp.Or(next.DataBits, 5)
	if next.DataBits == 5 && next.StopBits == line.StopTwo {
		next.StopBits = line.StopOneAndHalf // in termios, CSTOPB with 5 data bits means 1.5 stop bits
	}
	if next.Check() != nil {
		return false
	}

	s.IsStaged = s.IsStaged || next != s.Line
	s.Line = next
	if isBreak := value&(1<<14) != 0; isBreak != s.IsBreak {
		s.IsBreak = isBreak
		c.push(Event{Kind: BreakChanged, IsBreak: isBreak})
	}
	return true
}

func flowOf(index uint16) line.Flow {
	switch {
	case index&0x0100 != 0:
		return line.FlowRTSCTS
	case index&0x0400 != 0:
		return line.FlowXONXOFF
	}
	return line.FlowNone
}

func outputsOf(bits uint16) (lines line.ModemLines) {
	if bits&1 != 0 {
		lines |= line.DTR
	}
	if bits&2 != 0 {
		lines |= line.RTS
	}
	return lines
}
