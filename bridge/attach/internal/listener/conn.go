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

// If a client's machine dies, that is noticed within 30 s. On an idle connection the kernel sends
// keepalives (tcp(7), TCP_KEEPIDLE); on a busy one isLost checks for ACKs. TCP_USER_TIMEOUT would
// cover both, but it also ends a healthy client that does not read for so long.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 10 * time.Second, Interval: 5 * time.Second, Count: 4}

// LostPoll is how often a client's connection is checked.
const LostPoll = 5 * time.Second

// streamConn is a connection that gives access to its descriptor.
type streamConn interface {
	net.Conn
	syscall.Conn
}

// Conn is the connection of a client to a listener. It refuses browsers.
type Conn struct {
	socket
	first     []byte // bytes that Await has read, for Read
	browser   browserCheck
	isBrowser bool // it is a browser

	arrivals   *arrivals
	passed     chan struct{} // see arrivals
	sentData   atomic.Bool   // it has sent bytes; set before they leave the socket
	slotNeeded atomic.Bool   // a new client needs its place
}

// NewConn returns a client that belongs to no Port. conn is a TCP connection or a UNIX socket.
func NewConn(conn net.Conn) *Conn { return &Conn{socket: socket{streamConn: conn.(streamConn)}} }

// HasSentData reports whether Await or Read has found bytes of the client.
func (c *Conn) HasSentData() bool { return c.sentData.Load() }

// IsSlotNeeded reports whether a new client needs the place of this one.
func (c *Conn) IsSlotNeeded() bool { return c.slotNeeded.Load() }

// LimitSendBuffer sets the size of the kernel's buffer for bytes to the client.
func (c *Conn) LimitSendBuffer(bytes int) {
	if conn, ok := c.streamConn.(interface{ SetWriteBuffer(int) error }); ok {
		_ = conn.SetWriteBuffer(bytes) // fails if the client is gone
	}
}

// Await waits for the first bytes, but not longer than silent. It fails if the client closes or is
// a browser. Read returns these bytes again.
func (c *Conn) Await(silent time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), silent)
	defer cancel()
	return c.AwaitUntil(ctx)
}

// AwaitUntil is Await for a client that may be silent until ctx is done.
func (c *Conn) AwaitUntil(ctx context.Context) error {
	if len(c.first) > 0 {
		return nil
	}
	interrupted := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		_ = c.SetReadDeadline(time.Unix(1, 0)) // in the past
		close(interrupted)
	})
	err := c.peek()
	if !stop() {
		<-interrupted
		_ = c.SetReadDeadline(time.Time{})
	}
	// A timeout does not prove silence: on a busy host it can overtake the client's bytes or its close.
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

// peek waits until the connection can be read, and sets spoke if it has bytes.
func (c *Conn) peek() error {
	hasBytes, err := c.awaitReadable()
	if hasBytes {
		c.sentData.Store(true)
	}
	return err
}

// hasAnyData reports whether the client has sent bytes, read or not.
func (c *Conn) hasAnyData() bool { return c.hasUnread() || c.sentData.Load() }

// HasClosed reports whether the client has closed its connection, or its sending side. Its last
// bytes may still be unread.
func (c *Conn) HasClosed() bool { return c.hasClosed() }

// IsGone reports whether the client certainly reads no more. For TCP, that is only known after a write.
func (c *Conn) IsGone() bool { return c.isGone() }

// watch closes the connection and calls lost when the client's machine does not answer any more.
// ctx ends it.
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
