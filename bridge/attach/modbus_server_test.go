package attach_test

import (
	"net"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/modbus"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/tests/wait"
)

// While a Modbus TCP server is busy with a read, three clients' writes time out. One client retries and two
// disconnect. Only the retry may reach the server.
func TestModbusServerGetsNoAbandonedWrite(t *testing.T) {
	listener, err := net.Listen("tcp", anyPort)
	if err != nil {
		t.Fatal(err)
	}
	wait.CloseIfHung(t, "the listener", listener)
	defer listener.Close()

	b := newFixture(t, 0)
	b.publisher.Update(profile.Policy{Rules: []profile.Rule{{
		Match: profile.Match{Path: "modbus://" + listener.Addr().String()}, Name: "lab", Modbus: profile.Modbus{Timeout: 20 * time.Second},
	}}})
	server, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()

	receives := func(want []byte) (transaction uint16) {
		t.Helper()
		p, err := bridgetest.ReadExactly(server, 12)
		transaction, got, _, _ := modbus.ParseTCP(p)
		if err != nil || string(got) != string(want) {
			t.Fatalf("the server receives % x, %v, want % x", got, err, want)
		}
		return transaction
	}
	writeOf := func(address byte) []byte { return modbus.Seal([]byte{1, 6, 0, address, 0, 1}) }

	address := b.attachWithLongTimeout(client.AttachmentSpec{Modbus: anyPort})
	reader, retrier, leaver := b.dial(address), b.dial(address), b.dial(address)
	rtuLeaver := b.dial(b.attachWithLongTimeout(client.AttachmentSpec{TCP: anyPort}))
	b.passes(reader, modbus.TCP(1, readOf(1)), nil, nil)
	slowRead := receives(readOf(1))

	b.passes(leaver, modbus.TCP(1, writeOf(1)), nil, nil)
	b.passes(rtuLeaver, writeOf(2), nil, nil)
	b.passes(retrier, modbus.TCP(7, writeOf(3)), nil, nil)
	wait.Until(t, "the agent has read the writes", func() bool {
		all := b.attacher.Statuses()
		return all[0].Sent+all[1].Sent >= uint64(len(readOf(1))+3*len(writeOf(1)))
	})

	<-time.After(2 * modbus.MinClientTimeout)
	b.passes(retrier, modbus.TCP(7, writeOf(3)), nil, nil)
	_, _ = leaver.Close(), rtuLeaver.Close()
	wait.Until(t, "three cancelled writes", func() bool {
		units := b.publisher.ModbusUnits()
		return len(units) == 1 && units[0].Cancelled == 3
	})

	b.passes(server, modbus.TCP(slowRead, valueOf(1)), reader, modbus.TCP(1, valueOf(1)))
	b.passes(server, modbus.TCP(receives(writeOf(3)), writeOf(3)), retrier, modbus.TCP(7, writeOf(3))) // no exception may precede the response
}
