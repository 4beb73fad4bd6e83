package use

import (
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus/consumer"
	"github.com/serialspan/serialspan/bridge/use/internal/requests"
)

// ModbusRecord counts how the Modbus requests of an attachment end, and reports any Modbus problem.
type ModbusRecord = consumer.Record

// ModbusCounts are the counts of a ModbusRecord.
type ModbusCounts = consumer.Counts

// IsModbus reports whether the owner has said that the device is a Modbus bus.
func (u *Use) IsModbus() bool { return u.requests.Mode() == requests.ModeModbus }

// IsModbusServer reports whether the owner has said that the device is a Modbus TCP server.
func (u *Use) IsModbusServer() bool { return u.requests.CurrentBus().Server }

// ModbusClient represents a Modbus TCP client. It takes turns on the bus with all other programs. The zero value is
// ready, and a client may be used with several uses in succession. It is safe for concurrent use.
type ModbusClient struct {
	number atomic.Uint64 // 0 until the client first needs a number
}

// Ask sends a Modbus RTU request, including its CRC, and returns immediately. Another goroutine later calls done,
// which must not block.
//
// done receives the unit's response. If there is none, it receives exception 0A if the request was not sent, and
// exception 0B otherwise. For a broadcast it receives nil.
func (c *ModbusClient) Ask(u *Use, frame []byte, done func(response []byte)) {
	u.requests.SubmitTCP(&requests.Request{Frame: frame, Client: c.ensureNumber()}, done)
}

func (c *ModbusClient) ensureNumber() uint64 {
	c.number.CompareAndSwap(0, requests.NewClientNumber())
	return c.number.Load()
}

// Leave cancels the client's reads that have not been sent yet. Its writes stay queued. If one of its reads is in
// flight, a Modbus TCP server may get the next request before it has responded to that read.
func (c *ModbusClient) Leave(u *Use) {
	if number := c.number.Load(); number != 0 {
		u.requests.CancelReads(number)
	}
}

// ModbusConnection is a ModbusClient for a single TCP connection. It infers from retries and from the disconnect
// that the client has timed out. If the device is a Modbus TCP server, it then withdraws the client's unsent writes.
// The zero value is ready. Call Ask and Disconnect from one goroutine.
type ModbusConnection struct {
	client ModbusClient
	latest time.Time // when the client sent its latest request
}

// Ask is like ModbusClient.Ask. In addition, a write replaces an identical unsent write, if that is the connection's
// only outstanding request and the client has waited for 450 ms. The done function of the replaced write receives
// nil.
func (c *ModbusConnection) Ask(u *Use, frame []byte, done func(response []byte)) {
	r := &requests.Request{Frame: frame, Client: c.client.ensureNumber(), FollowsTimeout: u.mayHaveTimedOut(c.latest)}
	u.requests.SubmitTCP(r, done)
	c.latest = time.Now()
}

// Disconnect says that the client has just closed the connection. If it has waited for 450 ms since its latest
// request, its unsent writes are cancelled. Call it before Leave, which can let a write overtake the client's read.
func (c *ModbusConnection) Disconnect(u *Use) {
	if u.mayHaveTimedOut(c.latest) {
		u.requests.AbandonWrites(c.client.ensureNumber())
	}
}

// Leave is the same as ModbusClient.Leave. Any goroutine may call it.
func (c *ModbusConnection) Leave(u *Use) { c.client.Leave(u) }

// mayHaveTimedOut reports whether a client's timeout may have expired since its latest request. A pause of this
// process restarts the wait, because the client may have disconnected or written at any time during the pause.
func (u *Use) mayHaveTimedOut(latest time.Time) bool {
	return time.Since(latest) >= modbus.MinClientTimeout && u.reporter.Pauses.Left(modbus.MinClientTimeout) <= 0
}
