package attach_test

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
)

// While a Modbus TCP server is busy with a read, three clients' writes time out. One client retries and two
// disconnect. Only the retry may reach the server.
//
// The test needs virtual time, because a pause of the process restarts the agent's wait for a client's timeout.
func TestModbusServerGetsNoAbandonedWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		toServer, server := bridgetest.NewStreams(4096)
		rule := profile.Rule{Match: profile.Match{Path: "modbus://inverter:502"}, Name: "lab", Modbus: profile.Modbus{Timeout: 20 * time.Second}}
		f := bridgetest.NewFixture(t, publish.Config{
			Ports:  publish.Ports{Dial: func(context.Context, string, string) (net.Conn, error) { return toServer, nil }},
			Policy: profile.Policy{Rules: []profile.Rule{rule}},
		})
		defer f.Close()
		_ = server.SetDeadline(time.Now().Add(virtualTimeout))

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

		const answerWithin = client.Duration(9 * time.Second)
		b := attachVirtually(t, f, client.AttachmentSpec{Device: "lab", Modbus: anyPort, AnswerWithin: answerWithin})
		rtu := attachVirtually(t, f, client.AttachmentSpec{Device: "lab", TCP: anyPort, AnswerWithin: answerWithin})
		reader, retrier, leaver, rtuLeaver := b.connect(), b.connect(), b.connect(), rtu.connect()
		b.passes(reader, modbus.TCP(1, readOf(1)), nil, nil)
		slowRead := receives(readOf(1))

		b.passes(leaver, modbus.TCP(1, writeOf(1)), nil, nil)
		b.passes(rtuLeaver, writeOf(2), nil, nil)
		b.passes(retrier, modbus.TCP(7, writeOf(3)), nil, nil)
		time.Sleep(2 * modbus.MinClientTimeout)

		b.passes(retrier, modbus.TCP(7, writeOf(3)), nil, nil)
		_, _ = leaver.Close(), rtuLeaver.Close()
		time.Sleep(100 * time.Millisecond)
		if units := b.publisher.ModbusUnits(); len(units) != 1 || units[0].Cancelled != 3 {
			t.Fatalf("units = %+v, want one with three cancelled writes", units)
		}

		b.passes(server, modbus.TCP(slowRead, valueOf(1)), reader, modbus.TCP(1, valueOf(1)))
		b.passes(server, modbus.TCP(receives(writeOf(3)), writeOf(3)), retrier, modbus.TCP(7, writeOf(3))) // no exception may precede the response
	})
}
