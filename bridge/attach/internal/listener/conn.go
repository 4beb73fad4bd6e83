package listener

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/age"
	"github.com/serialspan/serialspan/bridge/internal/chans"
)

// keepAlive helps to notice within 30 s that a client's host has died. On an idle connection the kernel
// sends keepalives (tcp(7), TCP_KEEPIDLE); on a busy one isLost checks for ACKs. TCP_USER_TIMEOUT would
// cover both cases, but it would also disconnect a healthy client that does not read for that long.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 10 * time.Second, Interval: 5 * time.Second, Count: 4}

// LostPoll is the interval between checks of whether a client is still connected.
const LostPoll = 5 * time.Second

// streamConn is a connection that gives access to its descriptor.
type streamConn interface {
	net.Conn
	syscall.Conn
}

// Conn is the connection of a client to a listener. It refuses browsers.
type Conn struct {
	socket
	source    *age.Source
	queue     readQueue // what Await and ReadAhead have read, and Read has yet to return
	browser   browserCheck
	isBrowser bool // Read has found that the client is a browser

	closing       sync.Once
	unreadAtClose int // the number of bytes that Close has dropped

	arrivals   *arrivals
	passed     chan struct{} // closed by Pass; see arrivals
	sentAll    chan struct{} // closed by EndSending
	sentData   atomic.Bool   // the client has sent bytes; set before they are read from the socket
	slotNeeded atomic.Bool   // a new client is waiting for this client's slot
}

// NewConn returns a Conn that does not belong to a Port. conn must be a TCP connection or a UNIX socket.
func NewConn(conn net.Conn) *Conn { return newConn(conn, age.NewClock(nil).Now()) }

// newConn returns a Conn. connected is the earliest time at which the client can have connected.
func newConn(conn net.Conn, connected age.Stamp) *Conn {
	c := &Conn{socket: socket{streamConn: conn.(streamConn)}}
	c.source = age.NewSource(connected, age.SocketCapacity, func() bool { return c.unread() == 0 })
	return c
}

// HasSentData reports whether Await or Read has seen any bytes from the client.
func (c *Conn) HasSentData() bool { return c.sentData.Load() }

// IsSlotNeeded reports whether a new client is waiting for this client's slot.
func (c *Conn) IsSlotNeeded() bool { return c.slotNeeded.Load() }

// LimitSendBuffer sets the size of the kernel's buffer for bytes to the client.
func (c *Conn) LimitSendBuffer(bytes int) {
	if conn, ok := c.streamConn.(interface{ SetWriteBuffer(int) error }); ok {
		_ = conn.SetWriteBuffer(bytes) // fails if the client is gone
	}
}

// hasAnyData reports whether the client has sent any bytes, including bytes that have not been read yet.
func (c *Conn) hasAnyData() bool { return c.unread() > 0 || c.sentData.Load() }

// HasClosed reports whether the client has closed its connection, or its sending side. Its last
// bytes may still be unread.
func (c *Conn) HasClosed() bool { return c.hasClosed() }

// IsGone reports whether the client has certainly stopped reading. With TCP, this becomes known only
// after a write.
func (c *Conn) IsGone() bool { return c.isGone() }

// watch calls lost and closes the connection when the client's host stops responding. It also returns
// when ctx is done.
func (c *Conn) watch(ctx context.Context, lost func()) {
	tick := time.Tick(LostPoll)
	for chans.Wait(ctx, tick) {
		if c.isLost() {
			lost()
			_ = c.Close()
			return
		}
	}
}
