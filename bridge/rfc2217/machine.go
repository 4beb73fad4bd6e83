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

// State is the state of a port, in force or wanted.
type State struct {
	Line    line.Settings
	Outputs line.ModemLines // DTR and RTS, those that are on
	Break   bool            // a break is being sent
}

// Config configures a Machine. The zero value works.
type Config struct {
	// Signature is the answer to SIGNATURE, cut to 24 bytes. Default: DefaultSignature.
	Signature string
	// State is the initial state of the port. Line is 115200n81 by default.
	State State
	// IsLineUnknown says that the port may not have State.Line. The client's first line setting is then a
	// request even if it changes nothing.
	IsLineUnknown bool
	// Modem are the modem inputs that are on initially.
	Modem line.ModemLines
	// Grant decides what a client gets. inForce is the present state, and wanted what the
	// client asks for. Grant returns wanted if the device can do it, otherwise inForce or
	// something between. wanted.Line is always valid.
	//
	// Next calls Grant. So Grant must answer at once, without asking the device, and must not
	// call the Machine. Nil allows everything. Allow DTR and RTS where possible: pyserial sets
	// both at every open, and gives up if one is refused.
	Grant func(inForce, wanted State) State
	// BreakOnSync sends a break for a Telnet Synch (IAC DM), as some terminal servers do.
	BreakOnSync bool
}

// Kind is the kind of a Request.
type Kind uint8

// The kinds of requests. Carry out each one after the data before it, and before the data
// behind it.
const (
	// KindNone: do nothing.
	KindNone Kind = iota
	// KindData: write Data to the device.
	KindData
	// KindLine: set the line settings State.Line.
	KindLine
	// KindOutputs: set the outputs of Mask as State.Outputs says, and leave the others.
	KindOutputs
	// KindBreak: begin or end a break, as State.Break says.
	KindBreak
	// KindTimedBreak: send a break of 250 ms.
	KindTimedBreak
	// KindPurge: empty the buffers that Purge says.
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

// Request is data or a command of the client. The comment of its Kind says which fields it
// uses. State is always the state after the request.
type Request struct {
	Kind      Kind
	Data      []byte // aliases what was given to Next
	State     State
	Mask      line.ModemLines
	Purge     Purge
	LineMask  byte // the line state is never reported
	ModemMask ModemState
	Signature string // at most 78 bytes; the client may send anything
}

// mode is the state of the decoder.
type mode uint8

const (
	modeData     mode = iota
	modeCR            // after CR, without BINARY
	modeCommand       // after IAC
	modeOption        // after IAC WILL and the like
	modeValue         // after IAC SB
	modeValueIAC      // after IAC within a subnegotiation
)

// Machine is the server side of one connection. Make it with New when the client has
// connected, and first write what Output returns. It is not safe for concurrent use.
type Machine struct {
	config  Config
	options options
	mode    mode
	verb    byte // of modeOption

	value    [maxValue]byte
	valueLen int // above maxValue: the value is too long

	out []byte // answers that Output has not returned yet

	state     State
	active    bool // see Active
	suspended bool // see Suspended
	cisco     bool // the client uses Cisco's codes for baud rates

	lineMask   byte
	modem      ModemState // levels, and changes that the client was not told yet
	modemMask  ModemState
	modemLines line.ModemLines
}

// New returns the Machine for a new connection. Output has its first bytes.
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

// Next decodes bytes of the client. It returns the first request in p, and how many bytes it
// has used: at least one if p is not empty. Call it again with the rest until nothing is left:
//
//	for len(p) > 0 {
//		request, n := m.Next(p)
//		p = p[n:]
//		…
//	}
//
// Afterwards Output has the answers: at most 8 bytes for each byte used, and a signature.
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

// request returns r with the state in force.
func (m *Machine) request(r Request) Request {
	r.State = m.state
	return r
}

// data returns how many bytes at the begin of p are unescaped data.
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
		// RFC 854 wants some visible evidence, but that would be in the data.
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

// Output appends the waiting answers and notifications to dst. They are whole sequences: data
// from AppendData may be sent before or after them, not between.
func (m *Machine) Output(dst []byte) []byte {
	dst = append(dst, m.out...)
	m.out = m.out[:0]
	return dst
}

// AppendData encodes data of the device for the client, and appends it to dst: at most 2 bytes for
// each. dst and p must not overlap. The caller must not send data while Suspended.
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

// appendNVT is AppendData without BINARY. A CR at the end of p becomes CR NUL, even if the
// next data begin with LF. The client understands CR NUL LF too, and so no byte has to wait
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

// State returns the state of the port, as the client was last told.
func (m *Machine) State() State { return m.state }
