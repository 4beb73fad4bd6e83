package esphome

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/serialspan/serialspan/bridge/line"
)

// serialResponse returns the response to a request about a serial port. A client accepts only a
// response with the same instance as its request. Our port is instance 0.
func serialResponse(instance, ask uint64, status Status, text string) message {
	var b builder
	b.always(1, instance)
	b.always(2, ask)
	b.always(3, uint64(status))
	b.text(4, text)
	return message{msgSerialResponse, b}
}

// requestCodes maps the kind of a request to the protocol's number for it.
var requestCodes = map[Kind]uint64{KindOpen: requestSubscribe, KindFlush: requestFlush, KindLine: requestConfigure, KindOutputs: requestPins}

// handleSerial handles a message about the serial port. While no client holds the port, any client may
// configure it, because older versions of Home Assistant do that before they open it.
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

	ask, hasResponse := uint64(0), true
	switch m.number {
	case msgSerialRequest:
		ask = value
	case msgConfigure:
		ask = requestConfigure
	case msgSetPins:
		ask = requestPins
	case msgSetMode:
		ask = requestMode
	default:
		hasResponse = false
	}

	respond := func(status Status, text string) {
		switch {
		case hasResponse:
			c.send(serialResponse(instance, ask, status, text))
		case m.number == msgGetPins:
			c.sendPins(instance, status)
		}
	}

	switch {
	case instance != 0 || s.device.IsZWave:
		respond(StatusInvalid, "there is no such port")
	case s.holder != nil && s.holder != c && m.number != msgGetPins:
		respond(StatusInUse, "in use by "+s.holder.String())
	case m.number == msgSerialRequest:
		c.handleRequest(value)
	case m.number == msgWrite:
		if s.holder == c && len(data) > 0 {
			c.addRequest(Request{Kind: KindData, Data: data})
		}
	case m.number == msgConfigure:
		c.handleConfigure(m, respond)
	case m.number == msgSetPins:
		c.handleSetPins(value, respond)
	case m.number == msgGetPins:
		c.sendPins(instance, StatusDone)
	case m.number == msgSetMode:
		c.handleSetMode(value, respond)
	}
}

// handleSetMode handles a request for a mode. Each open of the port starts in raw mode.
func (c *Client) handleSetMode(mode uint64, respond func(Status, string)) {
	const raw, protocol = 0, 1
	switch {
	case mode != raw && mode != protocol:
		respond(StatusNotSupported, "there is no such mode")
	case c.server.holder == c:
		c.addRequest(Request{Kind: KindMode, IsProtocol: mode == protocol})
		respond(StatusDone, "")
	case mode == raw:
		respond(StatusDone, "")
	default:
		respond(StatusInvalid, "the port is not open")
	}
}

// handleConfigure handles a request to change the line settings. It calls respond unless it passes the request on
// to the device.
func (c *Client) handleConfigure(m message, respond func(Status, string)) {
	s := c.server
	set, ok := parseSettings(m.body)
	switch {
	case !ok:
		respond(StatusInvalid, "invalid serial settings")
	case s.holder == nil:
		s.line.value = set
		respond(StatusDone, "")
	case s.line.is(set): // do not apply the same settings again, because some devices react to that
		respond(StatusDone, "")
	default:
		s.line.request(set)
		c.addRequest(Request{Kind: KindLine, Line: set})
	}
}

// handleSetPins handles a request to set the modem outputs. It calls respond unless it passes the request on to
// the device.
func (c *Client) handleSetPins(value uint64, respond func(Status, string)) {
	s := c.server
	wanted := linesOf(value)
	mask := s.device.Outputs & line.ModemOutputs
	switch {
	case wanted&^mask != 0:
		respond(StatusNotSupported, "the device has no such output")
	case s.holder == nil:
		s.outputs.value = wanted
		s.presetOutputs = mask
		respond(StatusDone, "")
	default:
		s.outputs.request(wanted)
		c.addRequest(Request{Kind: KindOutputs, Mask: mask, Outputs: wanted})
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
	case ask == requestSubscribe && s.holder == c:
		if !s.opening {
			c.send(serialResponse(0, ask, StatusDone, ""))
		}
	case ask == requestSubscribe:
		s.holder = c
		s.opening = true
		c.addRequest(Request{Kind: KindOpen, Line: s.line.value, Mask: s.presetOutputs, Outputs: s.outputs.value & s.presetOutputs})
	case ask == requestUnsubscribe:
		if s.release(c) {
			c.addRequest(Request{Kind: KindClose})
		}
		c.send(serialResponse(0, ask, StatusDone, ""))
	case ask == requestFlush && s.holder == c:
		c.addRequest(Request{Kind: KindFlush})
	case ask == requestFlush:
		c.send(serialResponse(0, ask, StatusDone, ""))
	default:
		c.send(serialResponse(0, ask, StatusNotSupported, ""))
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
		if s.holder == c && len(data) > 0 {
			c.addRequest(Request{Kind: KindData, Data: data})
		}
	case ask == requestSubscribe && s.holder != nil && s.holder != c:
		// Z-Wave JS ignores the reason and would wait for ever, so it is disconnected.
		c.send(zwaveResponse(ask, StatusInUse))
		c.end("the device is in use by " + s.holder.String())
	case ask == requestSubscribe && s.holder == nil:
		s.holder = c
		s.opening = true
		c.addRequest(Request{Kind: KindOpen, Line: s.line.value, Mask: s.presetOutputs, Outputs: s.outputs.value & s.presetOutputs})
	case ask == requestSubscribe:
		if !s.opening {
			c.send(zwaveResponse(ask, StatusDone))
		}
	case ask == requestUnsubscribe:
		if s.release(c) {
			c.addRequest(Request{Kind: KindClose})
		}
		c.send(zwaveResponse(ask, StatusDone))
	}
}

// zwaveResponse returns the response to a request about a Z-Wave stick. This message has its own status
// numbers.
func zwaveResponse(ask uint64, status Status) message {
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
	return message{msgZWaveResponse, b}
}
