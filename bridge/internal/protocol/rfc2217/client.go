package rfc2217

import (
	"bytes"
	"encoding/binary"

	"github.com/serialspan/serialspan/bridge/line"
)

// Client is the client side of one connection. Create it with NewClient. After calling any other method,
// send what Output returns. It is not safe for concurrent use.
//
// The client requests BINARY, but passes CR and NUL unchanged even if the server refuses. Some gateways
// refuse every option except COM-PORT, and are transparent nevertheless.
type Client struct {
	options options
	mode    mode
	verb    byte // in modeOption, the WILL, WONT, DO or DONT that was received

	value    [maxValue]byte
	valueLen int // length of the subnegotiation in value; maxValue+1 if it is too long

	out []byte // bytes for the server that Output has not returned yet

	line      line.Settings // the requested settings, corrected by the server's responses
	awaited   uint8         // bit n is set while command n of the last SetLine awaits its response
	inputs    line.ModemLines
	outputs   [2]output // the state of DTR and RTS, in that order
	suspended bool
}

// output is the state of DTR or RTS. Both are assumed to be on initially, as after an open on Linux.
type output struct {
	wantedOff, off bool
	awaited        int // number of commands that await a response
}

// outputControls maps each index of Client.outputs to its modem line and its SET-CONTROL values.
var outputControls = [2]struct {
	line    line.ModemLines
	on, off control
}{{line.DTR, controlDTROn, controlDTROff}, {line.RTS, controlRTSOn, controlRTSOff}}

// NewClient returns the Client for a new connection. The first call of Output returns the opening
// negotiation.
func NewClient() *Client {
	return &Client{
		options: options{
			ofBinary:  {optionBinary, asked, asked},
			ofEcho:    {optionEcho, refused, off},
			ofSGA:     {optionSGA, asked, asked},
			ofComPort: {optionComPort, asked, off},
		},
		out: []byte{
			iac, will, optionComPort, iac, will, optionBinary, iac, do, optionBinary, iac, will, optionSGA, iac, do, optionSGA,
		},
	}
}

// ComPort reports whether the server has responded to the offer of COM-PORT, and whether it agreed.
func (c *Client) ComPort() (answered, agreed bool) {
	o := c.options[ofComPort]
	agreed = o.us == on || o.them == on
	return agreed || o.us != asked, agreed
}

// Decode extracts the serial data from p, which came from the server, and appends it to dst. It appends
// at most len(p) bytes. Output then returns any responses, which take at most 3 bytes per byte of p.
func (c *Client) Decode(dst, p []byte) []byte {
	for len(p) > 0 {
		if c.mode == modeData {
			data, rest, found := bytes.Cut(p, []byte{iac})
			dst = append(dst, data...)
			p = rest
			if found {
				c.mode = modeCommand
			}
			continue
		}
		if c.mode == modeCommand && p[0] == iac {
			dst = append(dst, iac)
		}
		c.decode(p[0])
		p = p[1:]
	}
	return dst
}

// decode decodes a byte after IAC, or within a command.
func (c *Client) decode(b byte) {
	switch {
	case c.mode == modeOption:
		c.mode = modeData
		if response := c.options.negotiate(c.verb, b); response != 0 {
			c.out = append(c.out, iac, response, b)
		}
	case c.mode == modeValue && b == iac:
		c.mode = modeValueIAC
	case c.mode == modeValue, c.mode == modeValueIAC && b == iac:
		c.mode = modeValue
		if c.valueLen < maxValue {
			c.value[c.valueLen] = b
		}
		c.valueLen = min(c.valueLen+1, maxValue+1)
	case c.mode == modeValueIAC && b == se:
		c.mode = modeData
		if c.valueLen >= 2 && c.valueLen <= maxValue && c.value[0] == optionComPort {
			c.handleCommand(command(c.value[1]%fromServer), c.value[2:c.valueLen]) // some servers do not add 100 to the command number
		}
	case b == sb:
		c.mode = modeValue
		c.valueLen = 0
	case will <= b && b <= dont:
		c.mode = modeOption
		c.verb = b
	default:
		c.mode = modeData
	}
}

// handleCommand handles a response or a notification from the server.
func (c *Client) handleCommand(cmd command, value []byte) {
	if cmd == commandSuspend || cmd == commandResume {
		c.suspended = cmd == commandSuspend
	}
	if len(value) == 0 {
		return
	}

	now, first := c.line, value[0]
	switch cmd {
	case commandBaud:
		now.Baud = ciscoBaud(first)
		if len(value) >= 4 {
			now.Baud = binary.BigEndian.Uint32(value)
		}
	case commandDataSize:
		setDataSize(&now, first)
	case commandParity:
		choose(parities[:], first, &now.Parity)
	case commandStopSize:
		choose(stopSizes[:], first, &now.StopBits)
	case commandControl:
		if !choose(flows[:], control(first), &now.Flow) {
			c.handleOutput(control(first))
			return
		}
	case commandModemState:
		c.inputs = 0
		for _, input := range [...]line.ModemLines{line.CTS, line.DSR, line.RI, line.DCD} {
			if ModemState(first)&modemState(input) != 0 {
				c.inputs |= input
			}
		}
		return
	default:
		return
	}

	if now.Check() == nil {
		c.line = now
		c.awaited &^= 1 << cmd
	}
}

// handleOutput handles a response about DTR or RTS. Only the response to the last command changes the
// state.
func (c *Client) handleOutput(value control) {
	for i, controls := range outputControls {
		if o := &c.outputs[i]; value == controls.on || value == controls.off {
			o.awaited = max(o.awaited-1, 0)
			if o.awaited == 0 {
				o.off = value == controls.off
			}
		}
	}
}

// Send escapes p and queues it for the device. The result is at most twice as long as p. The caller must
// not send data while Suspended is true.
func (c *Client) Send(p []byte) {
	for {
		n := bytes.IndexByte(p, iac)
		if n < 0 {
			c.out = append(c.out, p...)
			return
		}
		c.out = append(append(c.out, p[:n+1]...), iac)
		p = p[n+1:]
	}
}

func (c *Client) command(cmd command, value ...byte) {
	c.out = append(c.out, iac, sb, optionComPort, byte(cmd))
	c.Send(value)
	c.out = append(c.out, iac, se)
}

// SetLine requests the line settings s, which must pass line.Settings.Check.
func (c *Client) SetLine(s line.Settings) {
	c.line = s
	c.awaited = 1<<commandBaud | 1<<commandDataSize | 1<<commandParity | 1<<commandStopSize
	if s.Flow != line.FlowNone { // a server without flow control may not respond to FlowNone
		c.awaited |= 1 << commandControl
	}
	c.command(commandBaud, binary.BigEndian.AppendUint32(nil, s.Baud)...)
	c.command(commandDataSize, s.DataBits)
	c.command(commandParity, parities[s.Parity])
	c.command(commandStopSize, stopSizes[s.StopBits])
	c.command(commandControl, byte(flows[s.Flow]))
}

// Line returns the line settings of the last SetLine, corrected by the server's responses. confirmed is
// false until all responses have arrived.
func (c *Client) Line() (s line.Settings, confirmed bool) { return c.line, c.awaited == 0 }

// SetOutputs asks the server to set the outputs in mask. Those that are also in on are raised, and the
// others are lowered.
func (c *Client) SetOutputs(mask, on line.ModemLines) {
	for i, controls := range outputControls {
		if !mask.Has(controls.line) {
			continue
		}
		value, isOff := controls.on, !on.Has(controls.line)
		if isOff {
			value = controls.off
		}
		c.outputs[i] = output{wantedOff: isOff, off: isOff, awaited: min(c.outputs[i].awaited+1, 1<<16)}
		c.command(commandControl, byte(value))
	}
}

// WatchInputs asks the server to report every change of the modem inputs.
func (c *Client) WatchInputs() { c.command(commandModemMask, 0xff) }

// Modem returns the modem lines that are on. refused holds the outputs whose state at the server differs
// from what SetOutputs requested.
func (c *Client) Modem() (on, refused line.ModemLines) {
	on = c.inputs
	for i, o := range c.outputs {
		if !o.off {
			on |= outputControls[i].line
		}
		if o.off != o.wantedOff {
			refused |= outputControls[i].line
		}
	}
	return on, refused
}

// SetBreak begins a break for line.DriveOn, and ends it otherwise.
func (c *Client) SetBreak(to line.Drive) {
	value := controlBreakOff
	if to == line.DriveOn {
		value = controlBreakOn
	}
	c.command(commandControl, byte(value))
}

// Purge asks the server to empty its buffers.
func (c *Client) Purge(p Purge) { c.command(commandPurge, byte(p)) }

// Suspended reports whether the server wants no data at the moment.
func (c *Client) Suspended() bool { return c.suspended }

// Output appends the pending bytes for the server to dst.
func (c *Client) Output(dst []byte) []byte {
	dst = append(dst, c.out...)
	c.out = c.out[:0]
	return dst
}
