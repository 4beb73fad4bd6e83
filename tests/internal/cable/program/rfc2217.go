package main

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"net"
	"slices"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/tests/internal/cable"
)

// Telnet command and option codes (RFC 854).
const (
	iac, will, do, sb, se = 255, 251, 253, 250, 240
	optionBinary, comPort = 0, 44
)

// RFC 2217 command codes. The server responds with the same code plus fromServer.
const (
	signature, setBaud, setDataSize, setParity, setStopSize, setControl, modemState, purgeData = 0, 1, 2, 3, 4, 5, 7, 12

	fromServer = 100
)

// Values of setControl.
const breakOn, breakOff, askDTR, dtrOn, dtrOff, askRTS, rtsOn, rtsOff = 5, 6, 7, 8, 9, 10, 11, 12

// parities lists the values of setParity, starting at 1.
var parities = []line.Parity{line.ParityNone, line.ParityOdd, line.ParityEven}

// telnetPort is an RFC 2217 client that shares no code with the server. Like pyserial, it waits for the response
// to each command, and does not round the baud rate that the server reports.
type telnetPort struct {
	conn   net.Conn
	from   *bufio.Reader
	input  []byte
	line   line.Settings // as last reported by the server
	on     line.ModemLines
	hungUp bool
}

func openRFC2217(address string) (port, error) {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return nil, err
	}
	p := &telnetPort{conn: conn, from: bufio.NewReader(conn)}
	if _, err := conn.Write([]byte{iac, will, optionBinary, iac, do, optionBinary, iac, will, comPort}); err != nil {
		return nil, err
	}
	return p, p.ask([]byte{setBaud, 0, 0, 0, 0}, []byte{setDataSize, 0}, []byte{setParity, 0}, []byte{setStopSize, 0})
}

// ask sends commands and reads all their responses. It appends a signature request, whose response marks the end.
func (p *telnetPort) ask(commands ...[]byte) error {
	var out []byte
	for _, c := range append(commands, []byte{signature}) {
		out = slices.Concat(out, []byte{iac, sb, comPort}, bytes.ReplaceAll(c, []byte{iac}, []byte{iac, iac}), []byte{iac, se})
	}
	_, _ = p.conn.Write(out) // the read below reports the error
	for !p.hungUp {
		if p.receive() == fromServer+signature {
			return nil
		}
	}
	return errHungUp
}

func (p *telnetPort) next() byte {
	b, err := p.from.ReadByte()
	p.hungUp = p.hungUp || err != nil
	return b
}

// receive reads one data byte or Telnet command. It returns the code of an RFC 2217 response, or 0 for anything
// else.
func (p *telnetPort) receive() byte {
	if b := p.next(); b != iac {
		p.input = append(p.input, b)
		return 0
	}
	if p.next() != sb {
		p.next() // skip the option code of a negotiation
		return 0
	}

	var answer []byte
	for b := p.next(); !p.hungUp && (b != iac || p.next() != se); b = p.next() {
		answer = append(answer, b)
	}
	if len(answer) < 3 || p.hungUp {
		return 0
	}

	switch value := answer[2]; answer[1] - fromServer {
	case setBaud:
		p.line.Baud = binary.BigEndian.Uint32(answer[2:])
	case setDataSize:
		p.line.DataBits = value
	case setParity:
		p.line.Parity = parities[value-1]
	case setStopSize:
		p.line.StopBits = map[byte]line.StopBits{2: line.StopTwo}[value]
	case setControl:
		p.on |= map[byte]line.ModemLines{dtrOn: line.DTR, rtsOn: line.RTS}[value]
		p.on &^= map[byte]line.ModemLines{dtrOff: line.DTR, rtsOff: line.RTS}[value]
	case modemState:
		p.on = p.on&^line.DCD | map[byte]line.ModemLines{0x80: line.DCD}[value&0x80]
	}
	return answer[1]
}

func (p *telnetPort) call(s cable.Step) error {
	if p.hungUp {
		return errHungUp
	}

	switch s.Verb {
	case "write":
		_, err := p.conn.Write([]byte(s.Argument))
		return err
	case "poll":
		for len(p.input) == 0 {
			p.receive()
		}
		return map[bool]error{true: errHungUp}[p.hungUp]
	case "drain":
		return nil // the protocol has no command for it
	case "flush":
		err := p.ask([]byte{purgeData, 3})
		p.input = nil
		return err
	case "break":
		return p.ask([]byte{setControl, breakOn}, []byte{setControl, breakOff})
	case "dtr", "rts":
		return p.ask([]byte{setControl, map[string]byte{"dtr on": dtrOn, "dtr off": dtrOff, "rts on": rtsOn, "rts off": rtsOff}[s.String()]})
	}
	return errNoCall
}

func (p *telnetPort) set(s line.Settings) error {
	if s.Baud == 0 {
		return errNoCall
	}
	stop := byte(1)
	if s.StopBits == line.StopTwo {
		stop = 2
	}
	return p.ask(binary.BigEndian.AppendUint32([]byte{setBaud}, s.Baud), []byte{setDataSize, s.DataBits},
		[]byte{setParity, byte(1 + slices.Index(parities, s.Parity))}, []byte{setStopSize, stop})
}

func (p *telnetPort) read() (byte, error) {
	if err := p.call(cable.Step{Verb: "poll"}); err != nil {
		return 0, err
	}
	b := p.input[0]
	p.input = p.input[1:]
	return b, nil
}

func (p *telnetPort) view() (line.Settings, string, error) {
	err := p.ask([]byte{setControl, askDTR}, []byte{setControl, askRTS})
	return p.line, p.on.String(), err
}

func (p *telnetPort) close() error { return p.conn.Close() }
