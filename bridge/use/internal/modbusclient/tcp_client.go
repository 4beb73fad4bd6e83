package modbusclient

import (
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/use/internal/requests"
)

// TCPClient represents a Modbus TCP client. It takes turns on the bus with all other programs. The zero value is
// ready, and a client may be used with several uses in succession. It is safe for concurrent use.
type TCPClient struct {
	number atomic.Uint64 // 0 until the client first needs a number
}

// Ask sends a Modbus RTU request, including its CRC, and returns immediately. Another goroutine later calls done,
// which must not block.
//
// done receives the unit's response. If there is none, it receives exception 0A if the request was not sent, and
// exception 0B otherwise. For a broadcast it receives nil.
func (c *TCPClient) Ask(b *Bus, frame []byte, done func(response []byte)) {
	b.Requests.SubmitTCP(&requests.Request{Frame: frame, Client: c.ensureNumber()}, done)
}

func (c *TCPClient) ensureNumber() uint64 {
	c.number.CompareAndSwap(0, requests.NewClientNumber())
	return c.number.Load()
}

// Leave cancels the client's reads that have not been sent yet. Its writes stay queued. If one of its reads is in
// flight, a Modbus TCP server may get the next request before it has responded to that read.
func (c *TCPClient) Leave(b *Bus) {
	if number := c.number.Load(); number != 0 {
		b.Requests.CancelReads(number)
	}
}

// TCPConnection is a TCPClient for a single TCP connection. It infers from retries and from the disconnect
// that the client has timed out. If the device is a Modbus TCP server, it then withdraws the client's unsent writes.
// The zero value is ready. Call Ask and Disconnect from one goroutine.
type TCPConnection struct {
	client TCPClient
	latest time.Time // when the client sent its latest request
}

// Ask is like TCPClient.Ask. In addition, a write replaces an identical unsent write, if that is the connection's
// only outstanding request and the client has waited for 450 ms. The done function of the replaced write receives
// nil.
func (c *TCPConnection) Ask(b *Bus, frame []byte, done func(response []byte)) {
	r := &requests.Request{Frame: frame, Client: c.client.ensureNumber(), FollowsTimeout: b.mayHaveTimedOut(c.latest)}
	b.Requests.SubmitTCP(r, done)
	c.latest = time.Now()
}

// Disconnect says that the client has just closed the connection. If it has waited for 450 ms since its latest
// request, its unsent writes are cancelled. Call it before Leave, which can let a write overtake the client's read.
func (c *TCPConnection) Disconnect(b *Bus) {
	if b.mayHaveTimedOut(c.latest) {
		b.Requests.AbandonWrites(c.client.ensureNumber())
	}
}

// Leave is the same as TCPClient.Leave. Any goroutine may call it.
func (c *TCPConnection) Leave(b *Bus) { c.client.Leave(b) }
