package sockport

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/accept"
	"github.com/serialspan/serialspan/bridge/internal/stream/age"
	"github.com/serialspan/serialspan/bridge/use"
)

// A raw client that has never written takes the end of its stream for the end of a file, and some then read it forever. So
// if this process exits, such a client gets a reset. Other clients get an ordinary close, the only end that some survive.
//
// A crash leaves no time to choose. A raw connection therefore has SO_LINGER with a time of zero until just before its
// first byte is read. The option stays with the socket, so it also tells the next process whether the client has written.

// errInterrupted ends the reads of a connection that is about to go to the next process.
var errInterrupted = errors.New("the process is exiting")

// exitState holds what decides how a connection ends. The zero value closes it in the ordinary way.
type exitState struct {
	isExiting func() bool // reports whether this process is exiting; nil unless the client is raw

	isClosed      atomic.Bool
	hasDuplicate  atomic.Bool // another process may have the socket too, so closing it here tells the client nothing
	isInterrupted atomic.Bool
	isHandedOver  atomic.Bool
}

// prepareForExit arranges for the reset of a raw client that never writes. ctx is that of Port.Run.
func (p *Port) prepareForExit(ctx context.Context, c *Conn) {
	if kind := p.attachment.Spec.Kind(); kind != client.KindTCP && kind != client.KindUnix {
		return
	}
	c.exit.isExiting = func() bool { return errors.Is(context.Cause(ctx), use.ErrShutdown) }
	c.setResetAtClose(!c.HasSentData())
}

// noteFirstData records that the client has written. Only its reader calls it, before it takes the bytes.
func (c *Conn) noteFirstData() {
	if c.exit.isExiting != nil {
		c.setResetAtClose(false)
	}
	c.sentData.Store(true)
	close(c.firstData)
}

// prepareClose chooses what the client notices of the close that follows.
func (c *Conn) prepareClose() {
	c.exit.isClosed.Store(true)
	if c.exit.isExiting == nil || c.exit.isHandedOver.Load() {
		return
	}

	if !c.HasSentData() {
		if c.exit.isExiting() {
			return
		}
		c.setResetAtClose(false)
	}

	// With unread bytes, the last close must cause a reset, which tells the client that they are lost.
	if half, ok := c.streamConn.(interface{ CloseWrite() error }); ok && c.exit.hasDuplicate.Load() && c.unreadAtClose == 0 {
		_ = half.CloseWrite() // fails if the client is gone
	}
}

// FirstData returns a channel that is closed when HasSentData becomes true.
func (c *Conn) FirstData() <-chan struct{} { return c.firstData }

// IsClosed reports whether Close was called.
func (c *Conn) IsClosed() bool { return c.exit.isClosed.Load() }

// NoteDuplicate must be called before another process gets a duplicate of the socket.
func (c *Conn) NoteDuplicate() { c.exit.hasDuplicate.Store(true) }

// Interrupt leaves the client's further bytes in the socket. Read fails once it has returned those that were read ahead.
func (c *Conn) Interrupt() {
	c.exit.isInterrupted.Store(true)
	_ = c.SetReadDeadline(time.Unix(1, 0)) // a deadline in the past
}

// IsInterrupted reports whether Interrupt was called.
func (c *Conn) IsInterrupted() bool { return c.exit.isInterrupted.Load() }

// Unread returns the number of bytes in the socket, and their stamp.
func (c *Conn) Unread() (n int, written age.Stamp) { return c.unread(), c.source.Unread() }

// NoteHandedOver makes Close leave the connection and its unread bytes to the next process, which has a duplicate.
func (c *Conn) NoteHandedOver() { c.exit.isHandedOver.Store(true) }

// Inherited is a client's connection from the previous process.
type Inherited struct {
	Conn       net.Conn
	Address    net.Addr  // the client's address, which the kernel forgets if the client resets the connection
	HasWritten bool      // the previous process has read bytes from it
	Unread     age.Stamp // the stamp of the bytes in the socket
}

// Readmit adds an inherited client, which the caller must pass to Serve. If the attachment no longer accepts that client,
// Readmit closes the connection and returns nil. ctx is that of Run.
func (p *Port) Readmit(ctx context.Context, from Inherited) *Conn {
	if tcp, ok := from.Conn.(*net.TCPConn); ok {
		_ = tcp.SetKeepAliveConfig(accept.TCPConfig().KeepAliveConfig) // net.FileConn has set its own; fails if the client is gone
	}

	c := newConn(from.Conn, from.Unread)
	c.address = from.Address
	c.NoteDuplicate()
	if from.HasWritten {
		c.noteFirstData()
		c.browser = passedBrowserCheck()
	}

	if !p.admit(ctx, c) {
		return nil
	}
	return c
}
