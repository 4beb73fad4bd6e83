package attach_test

import (
	"bytes"
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
	"github.com/serialspan/serialspan/bridge/profile"
)

const anyPort = "127.0.0.1:0"

func newModbusFixture(t *testing.T, timeout time.Duration) *fixture {
	return newFixtureOf(t, 0, profile.Rule{Protocol: profile.ProtocolModbus, Modbus: profile.Modbus{Timeout: timeout}})
}

// attachWithLongTimeout attaches the device with an answer_within that is long enough for a heavily loaded test machine.
func (b *fixture) attachWithLongTimeout(spec client.AttachmentSpec) string {
	b.t.Helper()
	spec.Device, spec.AnswerWithin = "lab", client.Duration(9*time.Second)
	s, err := b.attacher.Attach(spec, attach.Requester{})
	if err != nil {
		b.t.Fatal(err)
	}
	return s.Where
}

// passes writes sent to one end, and checks that want can be read from the other.
func (b *fixture) passes(to io.Writer, sent []byte, from io.Reader, want []byte) {
	b.t.Helper()
	if _, err := to.Write(sent); err != nil {
		b.t.Fatal(err)
	}
	if got, err := bridgetest.ReadExactly(from, len(want)); err != nil || !bytes.Equal(got, want) {
		b.t.Fatalf("read % x, %v, want % x", got, err, want)
	}
}

func readOf(address byte) []byte  { return modbus.Seal([]byte{1, 3, 0, address, 0, 1}) }
func valueOf(address byte) []byte { return modbus.Seal([]byte{1, 3, 2, 0, address}) }

func TestModbusTCPClients(t *testing.T) {
	b := newModbusFixture(t, 9*time.Second)
	address := b.attachWithLongTimeout(client.AttachmentSpec{Modbus: anyPort, MaxClients: 2})
	one, two := b.dial(address), b.dial(address)
	b.isClosed("a client above max_clients", b.dial(address))

	b.passes(one, slices.Concat(modbus.TCP(7, readOf(1)), modbus.TCP(8, readOf(2))), b.stick, readOf(1))
	b.passes(b.stick, valueOf(1), one, modbus.TCP(7, valueOf(1)))
	b.passes(two, modbus.TCP(7, readOf(3)), b.stick, readOf(2))
	_ = two.(*net.TCPConn).CloseWrite()
	busy := modbus.Exception(readOf(2), 6)
	b.passes(b.stick, busy, one, modbus.TCP(8, busy))
	b.passes(io.Discard, nil, b.stick, readOf(3))
	b.passes(b.stick, valueOf(3), two, modbus.TCP(7, valueOf(3)))
	b.isClosed("a client that has ended", two)

	_, _ = one.Write(readOf(1))
	b.isClosed("a client that speaks RTU", one)
}

func TestModbusTCPExceptions(t *testing.T) {
	gets := func(b *fixture, conn net.Conn, request []byte, code byte) {
		b.passes(conn, modbus.TCP(1, request), conn, modbus.TCP(1, modbus.Exception(request, code)))
	}

	t.Run("silent unit, and read_only", func(t *testing.T) {
		b := newModbusFixture(t, 10*time.Millisecond)
		conn := b.dial(b.attachWithLongTimeout(client.AttachmentSpec{Modbus: anyPort, ReadOnly: true}))
		gets(b, conn, modbus.Seal([]byte{1, 6, 0, 0, 0, 1}), modbus.IllegalFunction)
		gets(b, conn, readOf(1), modbus.NoAnswer)
		b.passes(io.Discard, nil, b.stick, readOf(1))
	})

	t.Run("owner away", func(t *testing.T) {
		b := newModbusFixture(t, 0)
		b.mu.Lock()
		b.down = true
		b.mu.Unlock()
		s, _ := b.attacher.Attach(client.AttachmentSpec{Device: "lab", Modbus: anyPort, AnswerWithin: client.Duration(50 * time.Millisecond)}, attach.Requester{})
		gets(b, b.dial(s.Where), readOf(1), modbus.PathUnavailable)
	})

	t.Run("no bus", func(t *testing.T) {
		b := newFixture(t, 0)
		holder := b.dial(b.listen(""))
		b.sendToDevice(holder, "before")
		conn := b.dial(b.attachWithLongTimeout(client.AttachmentSpec{Modbus: anyPort}))
		gets(b, conn, readOf(1), modbus.PathUnavailable)
		gets(b, conn, readOf(2), modbus.PathUnavailable)
		b.sendToDevice(holder, "after")
	})
}

func TestModbusOnASharedPort(t *testing.T) {
	b := newModbusFixture(t, 9*time.Second)
	address := b.attachWithLongTimeout(client.AttachmentSpec{TCP: anyPort, Busy: profile.BusyShare, ReadOnly: true})
	one, two := b.dial(address), b.dial(address)
	b.passes(one, readOf(1), b.stick, readOf(1))
	write := modbus.Seal([]byte{1, 6, 0, 0, 0, 1})
	b.passes(two, write, two, modbus.Exception(write, modbus.IllegalFunction))
	b.passes(two, readOf(2), nil, nil)
	b.passes(b.stick, valueOf(1), b.stick, readOf(2))
	b.passes(b.stick, valueOf(2), two, valueOf(2))
	b.passes(io.Discard, nil, one, valueOf(1))
}

// A Modbus bus keeps its own baud rate, but the RFC 2217 server must still confirm the requested one, or pyserial
// fails.
func TestModbusOverRFC2217(t *testing.T) {
	b := newModbusFixture(t, 9*time.Second)
	conn := b.dial(b.attachWithLongTimeout(client.AttachmentSpec{RFC2217: anyPort}))
	offer, setBaud := []byte{255, 251, 44}, []byte{255, 250, 44, 1, 0, 0, 0x25, 0x80, 255, 240}
	b.passes(conn, slices.Concat(offer, setBaud, readOf(1)), b.stick, readOf(1))
	var got []byte
	for address := byte(1); address <= 2; address++ { // by the second response, the owner has rejected the baud rate
		b.passes(b.stick, valueOf(address), nil, nil)
		for !bytes.Contains(got, valueOf(address)) {
			more, err := bridgetest.ReadExactly(conn, 1)
			if got = append(got, more...); err != nil {
				t.Fatalf("read the response: %v, after % x", err, got)
			}
		}
		b.passes(conn, readOf(address+1), b.stick, readOf(address+1))
	}
	if baud := []byte{255, 250, 44, 101}; bytes.Count(got, baud) != 1 || !bytes.Contains(got, append(baud, setBaud[4:]...)) {
		t.Errorf("the client got % x, want one report of 9600 baud", got)
	}
}

func TestModbusOptionsRefused(t *testing.T) {
	for key, spec := range map[string]client.AttachmentSpec{
		"busy": {Busy: profile.BusyWait}, "gather": {Gather: 1}, "assist": {Assist: client.AssistZWave}, "answer_within": {AnswerWithin: 1},
	} {
		spec.Device, spec.Modbus = "lab", anyPort
		if all := spec.Check(); len(all) != 1 || all[0].Key != key {
			t.Errorf("Check = %v, want one error for the key %s", all, key)
		}
	}
}
