package main

import (
	"bufio"
	"encoding/binary"
	"io"
	"net"
	"slices"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/tests/internal/cable"
)

// Numbers of messages in ESPHome's api.proto.
const (
	hello, deviceInfo, deviceInfoAnswer      = 1, 9, 10
	configure, received, send                = 138, 139, 140
	setPins, getPins, pins, request, outcome = 141, 142, 143, 144, 147
)

// Values of request.
const subscribe, unsubscribe, awaitSent = 0, 1, 2

// pinOf maps each output to its bit in the setPins and pins messages.
var pinOf = map[string]uint64{"rts": 1, "dtr": 2}

// esphomePort is an unencrypted client for ESPHome's serial proxy that shares no code with the server. Like Home
// Assistant, it sends the line settings before it opens the port.
type esphomePort struct {
	conn   net.Conn
	from   *bufio.Reader
	input  []byte
	line   line.Settings // the most recently requested settings
	hungUp bool
}

func openESPHome(address string) (port, error) {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return nil, err
	}
	p := &esphomePort{conn: conn, from: bufio.NewReader(conn)}
	p.send(hello, nil)
	p.send(deviceInfo, nil)
	if _, err = p.await(deviceInfoAnswer); err == nil {
		err = p.set(cable.FirstLine())
	}
	if err == nil {
		err = p.ask(request, subscribe)
	}
	return p, err
}

func (p *esphomePort) send(number uint64, body []byte) {
	head := binary.AppendUvarint(binary.AppendUvarint([]byte{0}, uint64(len(body))), number)
	_, _ = p.conn.Write(append(head, body...)) // the next read reports the error
}

// ask sends a message with values as varint fields, numbered from 2, and waits for the result.
func (p *esphomePort) ask(number uint64, values ...uint64) error {
	var body []byte
	for i, v := range values {
		body = binary.AppendUvarint(append(body, byte(i+2)<<3), v)
	}
	p.send(number, body)
	fields, err := p.await(outcome)
	if err == nil && fields[3] > 1 { // 0 (done) and 1 (assumed done) mean success
		return errRefused
	}
	return err
}

func (p *esphomePort) await(number uint64) (map[uint64]uint64, error) {
	for !p.hungUp {
		if n, fields := p.receive(); n == number {
			return fields, nil
		}
	}
	return nil, errHungUp
}

// receive reads one message and returns its varint fields. Data from the device is appended to p.input.
func (p *esphomePort) receive() (number uint64, fields map[uint64]uint64) {
	var head [3]uint64 // zero, length, number
	var err error
	for i := 0; i < len(head) && err == nil; i++ {
		head[i], err = binary.ReadUvarint(p.from)
	}
	body := make([]byte, min(head[1], 1<<16))
	if err == nil {
		_, err = io.ReadFull(p.from, body)
	}
	if p.hungUp = err != nil; p.hungUp {
		return 0, nil
	}

	number, fields = head[2], map[uint64]uint64{}
	for len(body) > 0 && slices.Contains([]uint64{received, pins, outcome}, number) {
		tag := uint64(body[0])
		value, size := binary.Uvarint(body[1:])
		if body = body[1+size:]; tag&7 == 0 {
			fields[tag>>3] = value
			continue
		}
		if number == received {
			p.input = append(p.input, body[:value]...)
		}
		body = body[value:]
	}
	return number, fields
}

func (p *esphomePort) pins() (uint64, error) {
	p.send(getPins, nil)
	fields, err := p.await(pins)
	return fields[2], err
}

func (p *esphomePort) call(s cable.Step) error {
	if p.hungUp {
		return errHungUp
	}

	switch s.Verb {
	case "write":
		p.send(send, append([]byte{2<<3 | 2, byte(len(s.Argument))}, s.Argument...))
		return nil
	case "poll":
		for len(p.input) == 0 && !p.hungUp {
			p.receive()
		}
		return map[bool]error{true: errHungUp}[p.hungUp]
	case "drain":
		return p.ask(request, awaitSent)
	case "flush": // the protocol has no message for it
		p.input = nil
		return nil
	case "dtr", "rts":
		on, err := p.pins()
		if err != nil {
			return err
		}
		return p.ask(setPins, on&^pinOf[s.Verb]|map[string]uint64{"on": pinOf[s.Verb]}[s.Argument])
	}
	return errNoCall
}

func (p *esphomePort) set(s line.Settings) error {
	if s.Baud == 0 {
		return errNoCall
	}
	p.line = s
	parity := map[line.Parity]uint64{line.ParityEven: 1, line.ParityOdd: 2}[s.Parity]
	return p.ask(configure, uint64(s.Baud), 0, parity, 1+map[line.StopBits]uint64{line.StopTwo: 1}[s.StopBits], uint64(s.DataBits))
}

func (p *esphomePort) read() (byte, error) {
	if err := p.call(cable.Step{Verb: "poll"}); err != nil {
		return 0, err
	}
	b := p.input[0]
	p.input = p.input[1:]
	return b, nil
}

func (p *esphomePort) view() (line.Settings, string, error) {
	bits, err := p.pins()
	var on line.ModemLines
	for name, l := range map[string]line.ModemLines{"dtr": line.DTR, "rts": line.RTS} {
		if bits&pinOf[name] != 0 {
			on |= l
		}
	}
	return p.line, on.String(), err
}

func (p *esphomePort) close() error {
	_ = p.ask(request, unsubscribe) // fails only after a hang-up
	return p.conn.Close()
}
