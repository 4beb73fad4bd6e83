package publish_test

import (
	"cmp"
	"context"
	"encoding/binary"
	"io"
	"net"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/flynn/noise"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
)

// strictESP is an ESPHome device with what the firmware for Linux lacks: a USB port, and a UART that has a speed. It
// fails the test if a client does something that would lose data on a chip, or would change the device.
//
// Its ports are "uart", which has only RTS, and "usb". It shares no code with the product.
type strictESP struct {
	t *testing.T

	mu           sync.Mutex
	key          []byte // nil: it speaks only plain text
	isOff        bool
	isCut        bool // writes stay unacknowledged
	refusesLines bool
	adapter      [2]uint64 // VID and PID; zero while it is unplugged
	conns        []*espConn
	plainHellos  int
	ports        [2]espPort
}

type espPort struct {
	holder    *espConn
	old       []byte // waits in the UART for the next subscriber
	bauds     []uint64
	pins      uint64
	busyUntil time.Time
	isDirty   bool // bytes were written since the last flush
	writes    [][]byte
}

const espUART, espUSB = 0, 1

// espConn is the client's end of a connection. The device handles each write at once. strictESP.mu guards its fields.
type espConn struct {
	*bridgetest.Stream
	esp           *strictESP
	in            []byte
	unacked       int
	frames        int
	isRefused     bool
	send, receive *noise.CipherState
	pongs         int
}

func (e *strictESP) dial(context.Context, string, string) (net.Conn, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.isOff || e.isCut {
		return nil, syscall.EHOSTUNREACH
	}
	near, _ := bridgetest.NewStreams(4 << 20)
	e.conns = append(e.conns, &espConn{Stream: near, esp: e})
	return e.conns[len(e.conns)-1], nil
}

// do runs f with the device locked.
func (e *strictESP) do(f func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	f()
}

// port returns a copy of a port's state.
func (e *strictESP) port(i int) (p espPort) {
	e.do(func() { p = e.ports[i] })
	return p
}

func (e *strictESP) restart(change func()) {
	e.do(func() {
		change()
		for _, c := range e.conns {
			c.In.Close(io.EOF, false)
		}
		e.conns, e.ports = nil, [2]espPort{}
	})
}

func (e *strictESP) mend() {
	e.do(func() {
		e.isCut = false
		for _, c := range e.conns {
			c.process()
		}
	})
}

func (e *strictESP) plug(adapter [2]uint64) {
	e.do(func() {
		e.adapter = adapter
		for _, c := range e.conns {
			c.identify()
		}
	})
}

// emit sends input of a port in messages of size bytes, which all arrive together.
func (e *strictESP) emit(port int, data []byte, size int) {
	e.do(func() {
		c := e.ports[port].holder
		var all []byte
		for part := range slices.Chunk(data, size) {
			all = append(all, c.encode(139, 1, port, 2, part)...)
		}
		_, _ = c.In.Write(all)
	})
}

func (c *espConn) Write(p []byte) (int, error) {
	c.esp.do(func() {
		c.in = append(c.in, p...)
		if c.unacked += len(p); !c.esp.isCut {
			c.process()
		}
	})
	return len(p), nil
}

func (c *espConn) Unacknowledged() (n int) {
	c.esp.do(func() { n = c.unacked })
	return n
}

// Close is a reset.
func (c *espConn) Close() error {
	c.esp.do(func() {
		c.in = nil
		c.esp.conns = slices.DeleteFunc(c.esp.conns, func(other *espConn) bool { return other == c })
		for i := range c.esp.ports {
			if c.esp.ports[i].holder == c {
				c.esp.ports[i].holder = nil
			}
		}
	})
	return c.Stream.Close()
}

// process handles the received bytes. A client writes only whole frames.
func (c *espConn) process() {
	for c.unacked = 0; len(c.in) > 0 && !c.isRefused; {
		switch isEncrypted := c.in[0] == 1; {
		case isEncrypted != (c.esp.key != nil):
			c.isRefused = true
			_, _ = c.In.Write([]byte{1 - c.in[0]})
			if !isEncrypted {
				c.esp.plainHellos++
			}
		case isEncrypted:
			end := 3 + int(binary.BigEndian.Uint16(c.in[1:]))
			c.handleFrame(c.in[3:end])
			c.in = c.in[end:]
		default:
			size, n := binary.Uvarint(c.in[1:])
			number, k := binary.Uvarint(c.in[1+n:])
			body := c.in[1+n+k:]
			c.handle(number, body[:size])
			c.in = body[size:]
			if number == 1 {
				c.esp.plainHellos++
			}
		}
	}
}

func espFrame(body []byte) []byte {
	return append(binary.BigEndian.AppendUint16([]byte{1}, uint16(len(body))), body...)
}

func (c *espConn) handleFrame(body []byte) {
	switch c.frames++; c.frames {
	case 1:
		_, _ = c.In.Write(espFrame([]byte("\x01esp\x00")))
	case 2:
		state, _ := noise.NewHandshakeState(noise.Config{
			CipherSuite: noise.NewCipherSuite(noise.DH25519, noise.CipherChaChaPoly, noise.HashSHA256),
			Pattern:     noise.HandshakeNN, Prologue: []byte("NoiseAPIInit\x00\x00"), PresharedKey: c.esp.key,
		})
		response := []byte("\x01Handshake MAC failure")
		if _, _, _, err := state.ReadMessage(nil, body[1:]); err == nil {
			response, c.receive, c.send, _ = state.WriteMessage([]byte{0}, nil)
		}
		_, _ = c.In.Write(espFrame(response))
	default:
		plain, err := c.receive.Decrypt(nil, nil, body)
		if err != nil {
			c.esp.t.Errorf("the device cannot decrypt a message: %v", err)
			return
		}
		c.handle(uint64(binary.BigEndian.Uint16(plain)), plain[4:])
	}
}

// protobuf encodes pairs of a field's number and its value.
func protobuf(pairs ...any) (b []byte) {
	for pair := range slices.Chunk(pairs, 2) {
		number := protowire.Number(pair[0].(int))
		switch v := pair[1].(type) {
		case int:
			b = protowire.AppendVarint(protowire.AppendTag(b, number, protowire.VarintType), uint64(v))
		case []byte:
			b = protowire.AppendBytes(protowire.AppendTag(b, number, protowire.BytesType), v)
		}
	}
	return b
}

func (c *espConn) encode(number int, pairs ...any) []byte {
	body := protobuf(pairs...)
	if c.send == nil {
		return append(binary.AppendUvarint(binary.AppendUvarint([]byte{0}, uint64(len(body))), uint64(number)), body...)
	}
	head := binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(nil, uint16(number)), uint16(len(body)))
	sealed, _ := c.send.Encrypt(nil, nil, append(head, body...))
	return espFrame(sealed)
}

func (c *espConn) respond(number int, pairs ...any) { _, _ = c.In.Write(c.encode(number, pairs...)) }

func (c *espConn) identify() {
	id, isConnected := c.esp.adapter, min(c.esp.adapter[0], 1)
	c.respond(155, 1, espUART)
	c.respond(155, 1, espUSB, 2, 2, 3, int(isConnected), 5, []byte("A stick"), 7, protobuf(1, int(id[0]), 2, int(id[1])))
}

func (c *espConn) handle(number uint64, body []byte) {
	var values [8]uint64
	var data []byte
	for len(body) > 0 {
		field, kind, n := protowire.ConsumeTag(body)
		var k int
		if kind == protowire.BytesType {
			data, k = protowire.ConsumeBytes(body[n:])
		} else {
			values[field], k = protowire.ConsumeVarint(body[n:])
		}
		body = body[n+k:]
	}

	switch number {
	case 1:
		c.respond(2, 1, 1, 2, 20)
	case 8:
		c.pongs++
	case 9:
		c.respond(10, 25, protobuf(1, []byte("uart"), 3, 1), 25, protobuf(1, []byte("usb"), 2, 3, 3, 3))
	case 154:
		c.identify()
	case 142:
		c.respond(143, 1, int(values[1]), 2, int(c.esp.ports[values[1]].pins))
	case 138, 140, 141, 144:
		c.handlePort(number, values, data)
	default:
		c.esp.t.Errorf("the device got the message %d, want no ping, mode, key or other such request", number)
	}
}

func (c *espConn) handlePort(number uint64, values [8]uint64, data []byte) {
	const subscribe, flush, configure, pins, done, failed, inUse = 0, 2, 3, 4, 0, 2, 5
	t, instance := c.esp.t, int(values[1])
	p := &c.esp.ports[instance]
	result := func(request, status int) { c.respond(147, 1, instance, 2, request, 3, status) }

	switch isSubscribe := number == 144 && values[2] == subscribe; {
	case isSubscribe && p.holder != nil:
		result(subscribe, inUse)
	case isSubscribe:
		p.holder = c
		result(subscribe, done)
		go c.sendOld(instance)
	case p.holder != c:
		t.Errorf("the device got the message %d from a client that does not hold the port", number)
	case number == 144 && values[2] == flush:
		p.isDirty = false
		result(flush, done)
	case number == 140:
		baud := cmp.Or(p.baud(), 115200)
		backlog := max(time.Until(p.busyUntil), 0) + time.Duration(len(data))*10*time.Second/time.Duration(baud)
		if backlog > time.Second {
			t.Errorf("the UART has got bytes for %v, and drops those beyond a second", backlog)
		}
		p.busyUntil, p.isDirty, p.writes = time.Now().Add(backlog), true, append(p.writes, slices.Clone(data))
	case p.isDirty && time.Now().Before(p.busyUntil):
		t.Errorf("the device got the message %d without a flush, while its UART was sending", number)
	case number == 138 && c.esp.refusesLines:
		result(configure, failed)
	case number == 138:
		p.bauds = append(p.bauds, values[2])
		result(configure, done)
	case instance == espUART && values[2] > 1:
		t.Errorf("the device got the pins %b, but has no DTR", values[2])
	default:
		p.pins = values[2]
		result(pins, done)
	}
}

// sendOld sends what the UART has buffered, 256 bytes in each pass of the device's loop.
func (c *espConn) sendOld(instance int) {
	for hasMore := true; hasMore; {
		time.Sleep(16 * time.Millisecond)
		c.esp.do(func() {
			p := &c.esp.ports[instance]
			n := min(len(p.old), 256)
			if hasMore = n > 0 && p.holder == c; hasMore {
				c.respond(139, 1, instance, 2, p.old[:n])
				p.old = p.old[n:]
			}
		})
	}
}

func (p espPort) baud() uint64 {
	if len(p.bauds) == 0 {
		return 0
	}
	return p.bauds[len(p.bauds)-1]
}

func (p espPort) received() string { return string(slices.Concat(p.writes...)) }
