package use

import (
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/modbus"
	"github.com/serialspan/serialspan/bridge/internal/modbus/consumer"
)

// ModbusRecord counts how the Modbus requests of an attachment end, and knows its Modbus problem.
type ModbusRecord = consumer.Record

// ModbusCounts are the counts of a ModbusRecord.
type ModbusCounts = consumer.Counts

// IsModbus reports whether the owner has said that the device is a Modbus bus.
func (u *Use) IsModbus() bool { return u.requests.mode.Load() == modeModbus }

// IsModbusServer reports whether the owner has said that the device of u is a Modbus TCP server.
func IsModbusServer(u *Use) bool { return u.requests.currentBus().Server }

// AskModbus is ModbusClient.Ask, for a use that has only one client.
func (u *Use) AskModbus(frame []byte, done func(response []byte)) {
	u.requests.submitTCP(&request{frame: frame}, done)
}

// ModbusClient is a Modbus TCP client. It takes turns on the bus with all other programs. The zero value is
// ready, and may ask through one use after another. It is safe for concurrent use.
type ModbusClient struct {
	number atomic.Uint64 // 0: it has not asked yet
}

// Ask sends a Modbus RTU request, with its CRC, and returns at once. Later another goroutine calls done,
// which must not block. It gets the unit's answer; or exception 0A if nothing was sent; or else 0B. For a
// broadcast it gets nil.
func (c *ModbusClient) Ask(u *Use, frame []byte, done func(response []byte)) {
	u.requests.submitTCP(&request{frame: frame, client: c.ensureNumber()}, done)
}

func (c *ModbusClient) ensureNumber() uint64 {
	c.number.CompareAndSwap(0, newClientNumber())
	return c.number.Load()
}

// submitTCP sends the request of a Modbus TCP client.
func (q *requests) submitTCP(r *request, done func(response []byte)) {
	r.way = consumer.Numbered
	r.writtenAt = time.Now()
	r.done = func(ended result) {
		q.count(ended)
		switch {
		case ended.bus.IsBroadcast(r.frame):
			done(nil)
		case ended.response != nil:
			done(ended.response)
		case ended.end == consumer.Unanswered:
			done(modbus.Exception(r.frame, modbus.NoAnswer))
		case r.isReplaced: // the client could mistake an exception for the response to its retry
			done(nil)
		default:
			done(modbus.Exception(r.frame, modbus.PathUnavailable))
		}
	}
	q.submit(r)
}

// Leave cancels the client's reads that are not sent yet. Its writes stay. A Modbus TCP server may get the
// next request before it has answered the client's read.
func (c *ModbusClient) Leave(u *Use) {
	if number := c.number.Load(); number != 0 {
		u.requests.cancelReads(number)
	}
}

// ModbusConnection is a ModbusClient for a single connection, whose timeouts show in its retries and in its
// disconnect. If the device is a Modbus TCP server, it withdraws the unsent writes that the client has given up.
// The zero value is ready. Call Ask and Disconnect from one goroutine.
type ModbusConnection struct {
	client ModbusClient
	latest time.Time // of its latest request
}

// Ask is ModbusClient.Ask. In addition, a write replaces an identical unsent one, if that is the connection's only
// outstanding request and the client has waited for 450 ms. The done of the replaced write gets nil.
func (c *ModbusConnection) Ask(u *Use, frame []byte, done func(response []byte)) {
	r := &request{frame: frame, client: c.client.ensureNumber(), followsTimeout: mayHaveTimedOut(u, c.latest)}
	u.requests.submitTCP(r, done)
	c.latest = time.Now()
}

// Disconnect says that the client has just closed the connection. If it has waited for 450 ms since its latest
// request, its unsent writes are cancelled. Call it before Leave, which can let a write overtake the client's read.
func (c *ModbusConnection) Disconnect(u *Use) {
	if mayHaveTimedOut(u, c.latest) {
		u.requests.abandonWrites(c.client.ensureNumber())
	}
}

// Leave is ModbusClient.Leave. Any goroutine may call it.
func (c *ModbusConnection) Leave(u *Use) { c.client.Leave(u) }
