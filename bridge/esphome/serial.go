package esphome

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/serialspan/serialspan/bridge/line"
)

// serialAnswer is the answer to a request about a serial port. A client takes only the answer
// that has the instance of its request. Our port is instance 0.
func serialAnswer(instance, ask uint64, status Status, text string) message {
	var b builder
	b.always(1, instance)
	b.always(2, ask)
	b.always(3, uint64(status))
	b.text(4, text)
	return message{msgSerialAnswer, b}
}

// askOf maps a request to the protocol's number for it.
var askOf = map[Kind]uint64{KindOpen: askSubscribe, KindFlush: askFlush, KindLine: askConfigure, KindOutputs: askPins}

// handleSerial handles a message about the serial port. While no client has the port, any client may
// set it: older versions of Home Assistant do that before they open it.
func (c *Client) handleSerial(m message) {
	s := c.server
	var instance, value uint64
	var data []byte
	for n, f := range fields(m.body) {
		switch n {
		case 1:
			instance = f.value
		case 2:
			value, data = f.value, f.data
		}
	}
	ask, answered := uint64(0), true
	switch m.number {
	case msgSerialRequest:
		ask = value
	case msgConfigure:
		ask = askConfigure
	case msgSetPins:
		ask = askPins
	case msgSetMode:
		ask = askMode
	default:
		answered = false
	}
	refuse := func(status Status, text string) {
		switch {
		case answered:
			c.send(serialAnswer(instance, ask, status, text))
		case m.number == msgGetPins:
			c.sendPins(instance, status)
		}
	}
	switch {
	case instance != 0 || s.device.IsZWave:
		refuse(StatusInvalid, "there is no such port")
	case s.owner != nil && s.owner != c && m.number != msgGetPins:
		refuse(StatusInUse, "in use by "+s.owner.String())
	case m.number == msgSerialRequest:
		c.handleRequest(value)
	case m.number == msgWrite:
		if s.owner == c && len(data) > 0 {
			c.addRequest(Request{Kind: KindData, Data: data})
		}
	case m.number == msgConfigure:
		set, ok := settings(m.body)
		switch {
		case !ok:
			refuse(StatusInvalid, "invalid serial settings")
		case s.owner == nil:
			s.line.value = set
			refuse(StatusDone, "")
		case s.line.is(set): // do not set equal settings again: some devices react to that
			refuse(StatusDone, "")
		default:
			s.line.ask(set)
			c.addRequest(Request{Kind: KindLine, Line: set})
		}
	case m.number == msgSetPins:
		wanted := linesOf(value)
		mask := s.device.Outputs & line.ModemOutputs
		switch {
		case wanted&^mask != 0:
			refuse(StatusNotSupported, "the device has no such output")
		case s.owner == nil:
			s.outputs.value, s.setOutputs = wanted, mask
			refuse(StatusDone, "")
		default:
			s.outputs.ask(wanted)
			c.addRequest(Request{Kind: KindOutputs, Mask: mask, Outputs: wanted})
		}
	case m.number == msgGetPins:
		c.sendPins(instance, StatusDone)
	case m.number == msgSetMode && value == 0:
		refuse(StatusDone, "")
	case m.number == msgSetMode:
		refuse(StatusNotSupported, "")
	}
}

func (c *Client) sendPins(instance uint64, status Status) {
	var b builder
	b.always(1, instance)
	b.always(2, pins(c.server.outputs.latest()&c.server.device.Outputs))
	b.always(3, uint64(status))
	c.send(message{msgPins, b})
}

func (c *Client) handleRequest(ask uint64) {
	s := c.server
	switch {
	case ask == askSubscribe && s.owner == c:
		if !s.opening {
			c.send(serialAnswer(0, ask, StatusDone, ""))
		}
	case ask == askSubscribe:
		s.owner, s.opening = c, true
		c.addRequest(Request{Kind: KindOpen, Line: s.line.value, Mask: s.setOutputs, Outputs: s.outputs.value & s.setOutputs})
	case ask == askUnsubscribe:
		if s.free(c) {
			c.addRequest(Request{Kind: KindClose})
		}
		c.send(serialAnswer(0, ask, StatusDone, ""))
	case ask == askFlush && s.owner == c:
		c.addRequest(Request{Kind: KindFlush})
	case ask == askFlush:
		c.send(serialAnswer(0, ask, StatusDone, ""))
	default:
		c.send(serialAnswer(0, ask, StatusNotSupported, ""))
	}
}

// handleZWave handles a message about the Z-Wave proxy.
func (c *Client) handleZWave(m message) {
	s := c.server
	var ask uint64
	var data []byte
	for n, f := range fields(m.body) {
		if n == protowire.Number(1) {
			ask, data = f.value, f.data
		}
	}
	switch {
	case m.number == msgZWaveFrame:
		if s.owner == c && len(data) > 0 {
			c.addRequest(Request{Kind: KindData, Data: data})
		}
	case ask == askSubscribe && s.owner != nil && s.owner != c:
		// Z-Wave JS ignores the reason and would wait for ever, so it is disconnected.
		c.send(zwaveAnswer(ask, StatusInUse))
		c.end("the device is in use by " + s.owner.String())
	case ask == askSubscribe && s.owner == nil:
		s.owner, s.opening = c, true
		c.addRequest(Request{Kind: KindOpen, Line: s.line.value, Mask: s.setOutputs, Outputs: s.outputs.value & s.setOutputs})
	case ask == askSubscribe:
		if !s.opening {
			c.send(zwaveAnswer(ask, StatusDone))
		}
	case ask == askUnsubscribe:
		if s.free(c) {
			c.addRequest(Request{Kind: KindClose})
		}
		c.send(zwaveAnswer(ask, StatusDone))
	}
}

// zwaveAnswer is the answer to a request about a Z-Wave stick. Its message has other status numbers.
func zwaveAnswer(ask uint64, status Status) message {
	const done, inUse, notSupported = 0, 1, 2
	var b builder
	b.always(1, ask)
	switch status {
	case StatusDone, StatusAssumed:
		b.always(2, done)
	case StatusInUse:
		b.always(2, inUse)
	default:
		b.always(2, notSupported)
	}
	return message{msgZWaveAnswer, b}
}
