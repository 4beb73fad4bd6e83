package rfc2217

import (
	"bytes"
	"cmp"

	"github.com/serialspan/serialspan/bridge/line"
)

const (
	// maxValue is the longest subnegotiation that is read, in bytes, with option and command.
	// Longer ones are skipped. The longest useful one is a signature.
	maxValue = 80
	// maxSignature is the longest signature of the server, in bytes. gensio reads at most 31
	// bytes of a command, with IAC SB 44 100.
	maxSignature = 24
	// DefaultSignature is the server's signature if Config has none.
	DefaultSignature = "SerialSpan"
)

// State is the actual or requested state of a port.
type State struct {
	Line    line.Settings
	Outputs line.ModemLines // which of DTR and RTS are on
	Break   bool            // a break is being sent
}

// Config configures a Machine. The zero value works.
type Config struct {
	// Signature is the response to SIGNATURE, truncated to 24 bytes. The default is DefaultSignature.
	Signature string
	// State is the initial state of the port. Line is 115200n81 by default.
	State State
	// IsLineUnknown means that the port's actual settings may differ from State.Line. The client's first
	// line setting then produces a Request even if it matches State.Line.
	IsLineUnknown bool
	// Modem holds the modem inputs that are initially on.
	Modem line.ModemLines
	// Grant decides which of a client's requested changes to allow. inForce is the current state, and
	// wanted is the requested one. Grant returns wanted if the device supports it, and otherwise inForce
	// or a mix of the two. wanted.Line is always valid. A nil Grant allows everything.
	//
	// Next calls Grant, so Grant must return immediately, without waiting for the device, and must not
	// call the Machine. Allow DTR and RTS where possible, because pyserial sets both at every open and
	// fails if either is refused.
	Grant func(inForce, wanted State) State
	// BreakOnSync sends a break for a Telnet Synch (IAC DM), as some terminal servers do.
	BreakOnSync bool
}

// Kind is the kind of a Request.
type Kind uint8

// The kinds of requests. The caller must carry out commands and data in the order in which Next returns
// them.
const (
	// KindNone: do nothing.
	KindNone Kind = iota
	// KindData: write Data to the device.
	KindData
	// KindLine: set the line settings State.Line.
	KindLine
	// KindOutputs: set the outputs in Mask to their levels in State.Outputs, and leave the others
	// unchanged.
	KindOutputs
	// KindBreak: begin a break if State.Break is true, and end it otherwise.
	KindBreak
	// KindTimedBreak: send a break of 250 ms.
	KindTimedBreak
	// KindPurge: empty the buffers that Purge selects.
	KindPurge
	// KindSuspend: the client wants no data until KindResume; see Machine.Suspended.
	KindSuspend
	// KindResume: the client wants data again.
	KindResume
	// KindMasks: the client wants notifications of the changes in LineMask and ModemMask. The
	// Machine sends them.
	KindMasks
	// KindSignature: the client has sent its name, Signature.
	KindSignature
)

// Request is data or a command from the client. The comment on each Kind names the fields that it uses.
// State is always the state after the request.
type Request struct {
	Kind      Kind
	Data      []byte // aliases the slice passed to Next
	State     State
	Mask      line.ModemLines
	Purge     Purge
	LineMask  byte // has no effect, because the Machine never reports line state changes
	ModemMask ModemState
	Signature string // at most 78 bytes of arbitrary content
}

// mode is the state of the decoder.
type mode uint8

const (
	modeData     mode = iota
	modeCR            // after CR, without BINARY
	modeCommand       // after IAC
	modeOption        // after IAC WILL, WONT, DO or DONT
	modeValue         // after IAC SB
	modeValueIAC      // after IAC within a subnegotiation
)

// Machine is the server side of one connection. Create it with New when a client has connected, and
// start by sending what Output returns. It is not safe for concurrent use.
type Machine struct {
	config  Config
	options options
	mode    mode
	verb    byte // in modeOption, the WILL, WONT, DO or DONT that was received

	value    [maxValue]byte
	valueLen int // length of the subnegotiation in value; maxValue+1 if it is too long

	out []byte // responses that Output has not returned yet

	state     State
	active    bool // COM-PORT has been negotiated
	suspended bool // the client has asked the server to stop sending data
	cisco     bool // the client uses Cisco's codes for baud rates

	lineMask   byte
	modem      ModemState // current levels, and the change bits not yet sent to the client
	modemMask  ModemState
	modemLines line.ModemLines
}

// New returns the Machine for a new connection. The first call of Output returns the opening
// negotiation.
func New(config Config) *Machine {
	config.Signature = cmp.Or(config.Signature, DefaultSignature)
	config.Signature = config.Signature[:min(len(config.Signature), maxSignature)]
	config.State.Line = cmp.Or(config.State.Line, line.Default())
	return &Machine{
		config:     config,
		options:    openingOptions(),
		out:        append([]byte(nil), opening...),
		state:      config.State,
		modem:      modemState(config.Modem),
		modemLines: config.Modem,
		modemMask:  0xff,
	}
}

// Next decodes bytes from the client. It returns the first request in p, and the number of bytes that it
// consumed, which is at least one unless p is empty. Call it again with the rest until nothing is left:
//
//	for len(p) > 0 {
//		request, n := m.Next(p)
//		p = p[n:]
//		…
//	}
//
// Output then returns the responses. They take at most 8 bytes per consumed byte, plus a signature.
func (m *Machine) Next(p []byte) (Request, int) {
	for n := 0; n < len(p); {
		switch {
		case m.mode == modeCR:
			m.mode = modeData
			if p[n] == 0 {
				n++
			}
		case m.mode == modeData && p[n] != iac:
			end := n + m.data(p[n:])
			return m.request(Request{Kind: KindData, Data: p[n:end]}), end
		case m.mode == modeCommand && p[n] == iac:
			// The second IAC is itself the byte of data.
			m.mode = modeData
			end := n + 1 + m.data(p[n+1:])
			return m.request(Request{Kind: KindData, Data: p[n:end]}), end
		default:
			request := m.decode(p[n])
			n++
			if request.Kind != KindNone {
				return m.request(request), n
			}
		}
	}
	return m.request(Request{}), len(p)
}

// request returns r with its State set to the current state.
func (m *Machine) request(r Request) Request {
	r.State = m.state
	return r
}

// data returns the number of plain data bytes at the start of p.
func (m *Machine) data(p []byte) int {
	n := bytes.IndexByte(p, iac)
	if n < 0 {
		n = len(p)
	}
	if m.options[ofBinary].them == on {
		return n
	}
	if cr := bytes.IndexByte(p[:n], '\r'); cr >= 0 {
		m.mode = modeCR
		return cr + 1
	}
	return n
}

// decode decodes a byte that is not data.
func (m *Machine) decode(b byte) Request {
	switch m.mode {
	case modeData:
		m.mode = modeCommand
	case modeCommand:
		return m.command(b)
	case modeOption:
		m.mode = modeData
		m.negotiate(m.verb, b)
	case modeValue:
		if b == iac {
			m.mode = modeValueIAC
		} else {
			m.store(b)
		}
	case modeValueIAC:
		switch b {
		case iac:
			m.mode = modeValue
			m.store(b)
		case se:
			m.mode = modeData
			return m.subnegotiation()
		default:
			// The client forgot IAC SE. Drop the value and read the command.
			return m.command(b)
		}
	}
	return Request{}
}

// command handles the byte after IAC.
func (m *Machine) command(b byte) Request {
	m.mode = modeData
	switch b {
	case sb:
		m.mode = modeValue
		m.valueLen = 0
	case will, wont, do, dont:
		m.mode = modeOption
		m.verb = b
	case ayt:
		// RFC 854 asks for a visible response to AYT, but that would corrupt the serial data. Send NOP
		// instead.
		m.out = append(m.out, iac, nop)
	case brk:
		return Request{Kind: KindTimedBreak}
	case dm:
		if m.config.BreakOnSync {
			return Request{Kind: KindTimedBreak}
		}
	}
	return Request{}
}

func (m *Machine) store(b byte) {
	if m.valueLen < maxValue {
		m.value[m.valueLen] = b
	}
	m.valueLen = min(m.valueLen+1, maxValue+1)
}

func (m *Machine) negotiate(verb, code byte) {
	if response := m.options.negotiate(verb, code); response != 0 {
		m.out = append(m.out, iac, response, code)
	}
	o := m.options[ofComPort]
	active := o.us == on || o.them == on
	if active && !m.active {
		m.active = true
		m.modem = modemState(m.modemLines)
		m.sendCommand(commandModemState, byte(m.modem))
	}
	m.active = active
	if !active {
		m.suspended = false
	}
}

// Output appends the pending responses and notifications to dst. They are complete Telnet sequences. The
// caller may send data from AppendData before or after them, but not in the middle.
func (m *Machine) Output(dst []byte) []byte {
	dst = append(dst, m.out...)
	m.out = m.out[:0]
	return dst
}

// AppendData escapes the device's data p for the client, and appends it to dst. The result is at most
// twice as long as p. dst and p must not overlap. The caller must not send data while Suspended is true.
func (m *Machine) AppendData(dst, p []byte) []byte {
	if m.options[ofBinary].us != on {
		return appendNVT(dst, p)
	}
	for {
		n := bytes.IndexByte(p, iac)
		if n < 0 {
			return append(dst, p...)
		}
		dst = append(append(dst, p[:n+1]...), iac)
		p = p[n+1:]
	}
}

// appendNVT implements AppendData when BINARY has not been negotiated. A CR at the end of p becomes CR
// NUL, even if the next data starts with LF. Clients understand CR NUL LF too, so the CR need not wait
// for the next data.
func appendNVT(dst, p []byte) []byte {
	for i, b := range p {
		dst = append(dst, b)
		switch {
		case b == iac:
			dst = append(dst, iac)
		case b == '\r' && (i+1 == len(p) || p[i+1] != '\n'):
			dst = append(dst, 0)
		}
	}
	return dst
}

// Active reports whether the client has agreed to COM-PORT. A plain Telnet client has not.
func (m *Machine) Active() bool { return m.active }

// Suspended reports whether the client wants no data at the moment.
func (m *Machine) Suspended() bool { return m.suspended }

// State returns the state of the port, as last reported to the client.
func (m *Machine) State() State { return m.state }
