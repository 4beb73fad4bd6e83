package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/stream/age"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// ErrGap is wrapped by the errors of a connection from Dial after bytes were lost, in either direction.
var ErrGap = errors.New("bytes were lost")

// Dial opens a device as a net.Conn, for protocol libraries that need one. Its arguments and errors are those of
// OpenPort, and ctx applies only to the open. By default each call takes the device from its current user, so do not
// let a connection pool open more than one connection.
//
// After a loss in either direction, Read returns the bytes that arrived earlier, and then fails with ErrGap. Write
// fails with ErrGap without waiting for those reads. Close the connection, and dial again. An outage that loses no
// bytes only delays them. A Modbus request or response that misses its deadline is not a gap. Bytes that Write has
// already counted may still reach the device, so check the device's state before you repeat a command.
//
// A deadline causes an error that wraps os.ErrDeadlineExceeded, and the connection stays usable. Bytes that Write
// did not count are never sent. A deadline does not recall the bytes that it did count: their limit is the device's
// max_stale, measured from the start of the call. On a Modbus bus, a Write that follows a timed-out Read discards
// the previous request's response.
//
// If another program takes the device, the connection fails immediately with Kicked or Busy, whereas a Port waits
// for the device. If the device is permanently lost, the error also gives the reason. It is never io.EOF. Close
// behaves like Port.Close, and makes a blocked Read or Write fail with net.ErrClosed.
func (c *Client) Dial(ctx context.Context, device string, o PortOptions) (net.Conn, error) {
	conn := &portConn{gapAt: noGap}
	conn.port.onEnd = conn.stopSending
	conn.port.endsWhenTaken = true
	conn.port.onLateGap = conn.noteLateGap

	programEvent := o.Event
	o.Event = func(e PortEvent) {
		if e.Kind == PortGap {
			conn.noteGap(e)
		}
		if programEvent != nil {
			programEvent(e)
		}
	}

	if err := c.openPort(ctx, &conn.port, device, o); err != nil {
		return nil, err
	}
	return conn, nil
}

// noGap is the value of portConn.gapAt while no bytes were lost.
const noGap = math.MaxUint64

// portConn is the net.Conn of Dial.
//
// A send to the Use cannot be interrupted. So Write counts one piece at a time, and passes it to a goroutine. If the
// deadline expires, that piece stays queued, as in a socket's buffer. stopSending joins the goroutine.
type portConn struct {
	port Port

	// Guarded by port.mu, and signalled by port.changed.
	readDeadline, writeDeadline deadline
	gapAt                       uint64 // number of received bytes that precede the first gap
	gapCause                    error  // why the session had ended at the latest gap; may be nil
	hasReadTimedOut             bool   // the last Read timed out, and no Write has followed
	isWriting                   bool   // a Write is in progress, so that concurrent writes do not interleave
	isSending                   bool   // the goroutine for a piece is running
	isStopped                   bool   // no more pieces may be sent
}

// noteGap makes the connection fail at the position of a PortGap event.
func (c *portConn) noteGap(e PortEvent) {
	p := &c.port
	view := p.use.View()
	at := e.Offset
	passesUnchanged := p.use.Assist == session.AssistNone && !p.use.IsModbus()
	if e.ToDevice && passesUnchanged {
		at = view.Received // includes the bytes that wait in the session because the program is slow
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	c.gapAt = min(c.gapAt, at)
	c.gapCause = view.Failure
	p.changed.Broadcast()
}

// noteLateGap makes the connection fail after the bytes that it has received so far.
func (c *portConn) noteLateGap() {
	p := &c.port
	p.mu.Lock()
	defer p.mu.Unlock()

	c.gapAt = min(c.gapAt, p.received)
	p.changed.Broadcast()
}

// Read implements net.Conn.
func (c *portConn) Read(b []byte) (int, error) {
	p := &c.port
	p.mu.Lock()
	defer p.mu.Unlock()

	for {
		position := p.received - uint64(len(p.buf))
		isExhausted := position >= c.gapAt || (p.useEnded && len(p.buf) == 0)
		switch {
		case p.closed || isExhausted:
			return 0, c.failureLocked("read from")
		case c.readDeadline.hasPassed:
			c.hasReadTimedOut = true
			return 0, c.timeoutError("read")
		case len(b) == 0:
			return 0, nil
		case len(p.buf) > 0:
			c.hasReadTimedOut = false
			return p.consume(b[:min(uint64(len(b)), c.gapAt-position)]), nil
		}
		p.changed.Wait()
	}
}

// Write implements net.Conn.
func (c *portConn) Write(b []byte) (int, error) {
	p := &c.port
	if p.readOnly {
		return 0, portError(p.readOnlyError("write to"))
	}
	written := p.use.Stamp(0)

	p.mu.Lock()
	defer p.mu.Unlock()
	if err := c.awaitLocked(func() bool { return !c.isWriting }); err != nil {
		return 0, err
	}
	c.isWriting = true
	defer func() {
		c.isWriting = false
		p.changed.Broadcast()
	}()

	if len(b) > 0 {
		c.dropAbandonedResponseLocked()
	}
	canSend := func() bool { return !c.isSending && !c.isStopped }
	for done := 0; done < len(b); {
		if err := c.awaitLocked(canSend); err != nil {
			return done, err
		}
		piece := bytes.Clone(b[done:min(done+session.MaxData, len(b))])
		done += len(piece)
		c.isSending = true
		go c.send(piece, written)
	}

	// Wait for the last piece, because the program may exit next. All bytes are counted, so a timeout is not a failure.
	err := c.awaitLocked(canSend)
	wasInterrupted := c.isSending && !errors.Is(err, os.ErrDeadlineExceeded)
	if wasInterrupted || c.gapAt != noGap {
		return len(b), err
	}
	return len(b), nil
}

// awaitLocked blocks a Write until isReady returns true. It returns an error as soon as the Write must end.
func (c *portConn) awaitLocked(isReady func() bool) error {
	for {
		if err := c.failureLocked("write to"); err != nil {
			return err
		}
		if c.writeDeadline.hasPassed {
			return c.timeoutError("write")
		}
		if isReady() {
			return nil
		}
		c.port.changed.Wait()
	}
}

// dropAbandonedResponseLocked discards the Modbus response for which the program has stopped waiting. A net.Conn has
// no ResetInputBuffer, so the program would otherwise stay one response behind. It releases port.mu meanwhile.
func (c *portConn) dropAbandonedResponseLocked() {
	p := &c.port
	if !c.hasReadTimedOut || !p.use.IsModbus() {
		return
	}
	c.hasReadTimedOut = false

	p.mu.Unlock()
	defer p.mu.Lock()
	p.use.Purge(use.PurgeHeld)
	p.discard()
}

// send passes a piece to the Use. Write has counted it, so it is a loss if the Use ends first.
func (c *portConn) send(piece []byte, written age.Stamp) {
	p := &c.port
	if unsent, _ := p.use.SendStamped(piece, written); unsent > 0 {
		p.use.Report(incident.Lost(incident.ToDevice, uint64(unsent), "the session ended before they were sent"))
		p.reportGap(PortEvent{ToDevice: true, Lost: uint64(unsent)})
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	c.isSending = false
	p.changed.Broadcast()
}

// stopSending waits for the last call of send, which returns because the Use has ended.
func (c *portConn) stopSending() {
	p := &c.port
	p.mu.Lock()
	defer p.mu.Unlock()

	c.isStopped = true
	for c.isSending {
		p.changed.Wait()
	}
}

// Close implements net.Conn.
func (c *portConn) Close() error {
	p := &c.port
	began := time.Now()

	p.mu.Lock()
	p.closed = true
	c.readDeadline.set(&p.stream, time.Time{})
	c.writeDeadline.set(&p.stream, time.Time{})
	p.changed.Broadcast()

	expired := false
	defer p.expireAfter(closeTimeout, &expired).Stop()
	for c.isSending && !expired {
		p.changed.Wait()
	}
	p.mu.Unlock()

	p.closeWithin(closeTimeout - time.Since(began))
	return nil
}

// failureLocked returns why the connection has permanently failed, or nil.
func (c *portConn) failureLocked(verb string) error {
	p := &c.port
	ended := p.endedLocked(verb)
	if taken := c.takenLocked(verb); taken != nil && !p.closed {
		ended = taken
	}

	switch {
	case p.closed || c.gapAt == noGap:
		return ended
	case ended != nil:
		return fmt.Errorf("%w: %w", ErrGap, ended)
	}
	return fmt.Errorf("%s device %q: %w; close the connection and open a new one", verb, p.device, ErrGap)
}

// takenLocked returns an error if another program has taken the device, or else nil. The gap of a session's last
// bytes is reported before the Use ends, so the cause of a gap counts too.
func (c *portConn) takenLocked(verb string) error {
	closed, ok := errors.AsType[*session.CloseError](cmp.Or(c.port.endReason, c.gapCause))
	if !ok || (closed.Code != session.CodeKicked && closed.Code != session.CodeBusy) {
		return nil
	}
	public := Errorf(AsError(closed).Code, "close the connection and open a new one", "%s device %q: %v", verb, c.port.device, closed)
	return portError(&failure{public, closed})
}

// timeoutError returns a net.Error, because many libraries test for that type without unwrapping.
func (c *portConn) timeoutError(op string) error {
	return &net.OpError{Op: op, Net: connNetwork, Addr: c.RemoteAddr(), Err: os.ErrDeadlineExceeded}
}

// SetDeadline implements net.Conn.
func (c *portConn) SetDeadline(t time.Time) error {
	return c.setDeadlines(t, &c.readDeadline, &c.writeDeadline)
}

// SetReadDeadline implements net.Conn.
func (c *portConn) SetReadDeadline(t time.Time) error { return c.setDeadlines(t, &c.readDeadline) }

// SetWriteDeadline implements net.Conn.
func (c *portConn) SetWriteDeadline(t time.Time) error { return c.setDeadlines(t, &c.writeDeadline) }

func (c *portConn) setDeadlines(t time.Time, all ...*deadline) error {
	p := &c.port
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.closed {
		return closedError("set deadline of", p.device)
	}
	for _, d := range all {
		d.set(&p.stream, t)
	}
	return nil
}

// LocalAddr implements net.Conn. A program has no address, so the result is constant.
func (c *portConn) LocalAddr() net.Addr { return connAddr("local") }

// RemoteAddr implements net.Conn. It returns the name that the device was opened by.
func (c *portConn) RemoteAddr() net.Addr { return connAddr(c.port.device) }

const connNetwork = "serialspan"

// connAddr is the net.Addr of one end of a portConn.
type connAddr string

func (connAddr) Network() string { return connNetwork }

func (a connAddr) String() string { return string(a) }
