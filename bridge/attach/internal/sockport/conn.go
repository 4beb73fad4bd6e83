package sockport

import (
	"net"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/serialspan/serialspan/bridge/internal/stream/age"
)

// streamConn is a connection that gives access to its descriptor.
type streamConn interface {
	net.Conn
	syscall.Conn
}

// Conn is the connection of a client to a listening socket. It refuses browsers.
type Conn struct {
	socket
	address   net.Addr
	source    *age.Source
	queue     readQueue // what Await and ReadAhead have read, and Read has yet to return
	browser   browserCheck
	isBrowser bool // Read has found that the client is a browser

	closing       sync.Once
	unreadAtClose int // the number of bytes that Close has dropped
	exit          exitState

	arrivals   *arrivals
	passed     chan struct{} // closed by Pass; see arrivals
	sentAll    chan struct{} // closed by EndSending
	sentData   atomic.Bool   // the client has sent bytes; set before they are read from the socket
	firstData  chan struct{} // closed when sentData is set
	slotNeeded atomic.Bool   // a new client is waiting for this client's slot
}

// NewConn returns a Conn that does not belong to a Port. conn must be a TCP connection or a UNIX socket.
func NewConn(conn net.Conn) *Conn { return newConn(conn, age.NewClock(nil).Now()) }

// newConn returns a Conn. connected is the earliest time at which the client can have connected.
func newConn(conn net.Conn, connected age.Stamp) *Conn {
	c := &Conn{socket: socket{streamConn: conn.(streamConn)}, address: conn.RemoteAddr(), firstData: make(chan struct{})}
	c.source = age.NewSource(connected, age.SocketCapacity, func() bool { return c.unread() == 0 })
	return c
}

// RemoteAddr implements net.Conn.
func (c *Conn) RemoteAddr() net.Addr { return c.address }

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
