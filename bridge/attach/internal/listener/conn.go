package listener

import (
	"context"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/bridge/session"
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
	first     []byte // bytes that Await has read, and that Read has yet to return
	browser   browserCheck
	isBrowser bool // Read has found that the client is a browser

	arrivals   *arrivals
	passed     chan struct{} // closed by Pass; see arrivals
	sentData   atomic.Bool   // the client has sent bytes; set before they are read from the socket
	slotNeeded atomic.Bool   // a new client is waiting for this client's slot
}

// NewConn returns a Conn that does not belong to a Port. conn must be a TCP connection or a UNIX socket.
func NewConn(conn net.Conn) *Conn { return &Conn{socket: socket{streamConn: conn.(streamConn)}} }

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

// Await waits for the client's first bytes. It returns nil when they arrive, or when the duration silent
// has passed. It fails if the client closes the connection or is a browser. The bytes are kept for Read.
func (c *Conn) Await(silent time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), silent)
	defer cancel()
	return c.AwaitUntil(ctx)
}

// AwaitUntil is like Await, but waits until ctx is done instead of for a fixed time.
func (c *Conn) AwaitUntil(ctx context.Context) error {
	if len(c.first) > 0 {
		return nil
	}
	interrupted := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		_ = c.SetReadDeadline(time.Unix(1, 0)) // a deadline in the past interrupts peek
		close(interrupted)
	})
	err := c.peek()
	if !stop() {
		<-interrupted
		_ = c.SetReadDeadline(time.Time{})
	}
	// A timeout does not prove that the client was silent. On a busy host, the timeout can be reported
	// even though bytes or a close have arrived.
	if err != nil && !c.isReadable() {
		return nil
	}
	first := make([]byte, session.MaxData)
	n, err := c.Read(first)
	c.first = first[:n]
	if n > 0 {
		return nil
	}
	return err
}

// Read returns errBrowser and no bytes as soon as the client is certainly a browser.
func (c *Conn) Read(p []byte) (int, error) {
	if len(c.first) > 0 {
		n := copy(p, c.first)
		c.first = c.first[n:]
		return n, nil
	}
	if !c.sentData.Load() {
		if err := c.peek(); err != nil {
			return 0, err
		}
	}
	n, err := c.socket.Read(p)
	_, isTCP := c.LocalAddr().(*net.TCPAddr) // web pages cannot reach UNIX sockets
	if isTCP && c.browser.detect(p[:n]) {
		c.isBrowser = true
		return 0, errBrowser
	}
	return n, err
}

// peek waits until the connection is readable, and sets sentData if bytes are available.
func (c *Conn) peek() error {
	hasBytes, err := c.awaitReadable()
	if hasBytes {
		c.sentData.Store(true)
	}
	return err
}

// hasAnyData reports whether the client has sent any bytes, including bytes that have not been read yet.
func (c *Conn) hasAnyData() bool { return c.hasUnread() || c.sentData.Load() }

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
