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
func (u *Use) IsModbus() bool { return u.requests.grant.Load() == granted }

// IsModbusServer reports whether the owner has said that the device of u is a Modbus TCP server.
func IsModbusServer(u *Use) bool { return u.requests.known().Server }

// AskModbus is ModbusClient.Ask, for a use that has only one client.
func (u *Use) AskModbus(frame []byte, done func(answer []byte)) {
	u.requests.askNumbered(0, frame, done)
}

// ModbusClient is a Modbus TCP client. It takes turns on the bus with all other programs. The zero value is
// ready, and may ask through one use after another. It is safe for concurrent use.
type ModbusClient struct {
	number atomic.Uint64 // 0: it has not asked yet
}

// Ask sends a Modbus RTU request, with its CRC, and returns at once. Later another goroutine calls done,
// which must not block. It gets the unit's answer; or exception 0A if nothing was sent; or else 0B. For a
// broadcast it gets nil.
func (c *ModbusClient) Ask(u *Use, frame []byte, done func(answer []byte)) {
	c.number.CompareAndSwap(0, clientNumber())
	u.requests.askNumbered(c.number.Load(), frame, done)
}

func (q *requests) askNumbered(client uint64, frame []byte, done func(answer []byte)) {
	q.ask(&request{frame: frame, way: consumer.Numbered, client: client, asked: time.Now(), done: func(r result) {
		q.count(r)
		switch {
		case r.bus.IsBroadcast(frame):
			done(nil)
		case r.answer != nil:
			done(r.answer)
		case r.end == consumer.Unanswered:
			done(modbus.Exception(frame, modbus.NoAnswer))
		default:
			done(modbus.Exception(frame, modbus.PathUnavailable))
		}
	}})
}

// Leave cancels the client's reads that are not sent yet. Its writes stay. A Modbus TCP server may get the
// next request before it has answered the client's read.
func (c *ModbusClient) Leave(u *Use) {
	if number := c.number.Load(); number != 0 {
		u.requests.cancelReads(number)
	}
}
