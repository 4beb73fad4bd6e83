package streamport

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/protocol/rfc2217"
	"github.com/serialspan/serialspan/bridge/internal/stream/age"
	"github.com/serialspan/serialspan/bridge/internal/uart"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// These constants limit the bytes that are queued for an RFC 2217 client.
const (
	// rfcMaxData limits the queued data from the device. Any further data stays in the session.
	rfcMaxData = 16384
	// rfcMaxResponses limits the queued Telnet responses. If a client sends commands without reading the
	// responses, the port stops reading its commands.
	rfcMaxResponses = 65536
)

// rfcBreak is the duration of the break for the Telnet command IAC BRK, which does not specify one.
const rfcBreak = 250 * time.Millisecond

// serveRFC2217 serves one client. It sends nothing until a session has begun, or until the hold time has
// expired without a hang-up. So a refused client sees a connection that closes immediately, as if the
// host had no such port.
func (p *Port) serveRFC2217(ctx context.Context, conn *clientConn, workers *sync.WaitGroup) {
	c := &rfcClient{conn: conn}
	c.changed = sync.NewCond(&c.mu)
	c.access = p.grantAccess(ctx, conn, c, workers, c.close)
	c.use = c.access.use
	var err error
	if c.await(workers) {
		c.start()
		workers.Go(c.write)
		err = c.read()
	}

	if err != io.EOF {
		c.close()
	}
	// End the member's break here. The owner would end it only with the session, which the group keeps open.
	if c.breaking && c.access.member != nil {
		_ = c.access.inWriteSlot(func() error { return c.forward(rfc2217.Request{Kind: rfc2217.KindBreak}, age.Stamp{}) })
	}
	c.access.hangsUp = err == io.EOF && c.hasNegotiated()
	c.access.leave(err)
	c.close()
}

// rfcClient is a client's connection with its RFC 2217 state machine. It is the session's Sink. One
// goroutine reads from the connection, and another writes to it.
type rfcClient struct {
	conn     net.Conn
	access   clientAccess
	use      *use.Use // the same as access.use
	breaking bool     // the client has started a break and not ended it; used only by the reading goroutine

	// updateMu is held from reading the Use's UART state until that state has been passed to machine.
	// Lock it before mu.
	updateMu         sync.Mutex
	isRequestPending bool          // machine has granted a request that has not been forwarded to the Use yet
	readLine         line.Settings // the device's line settings when they were last read

	mu             sync.Mutex
	changed        *sync.Cond       // signals changes of the fields below
	machine        *rfc2217.Machine // holds the state that was last reported to the client; nil until start
	modem          line.ModemLines  // the modem lines as of the current position in the data stream
	modemKnown     bool             // the owner has reported the modem lines at least once
	set            line.ModemLines  // the outputs that the client has set
	responses      []byte           // Telnet commands queued for the client, which are sent before data
	data           []byte           // encoded device data queued for the client
	deadlinePassed bool             // the write deadline has passed
	isClosed       bool
}

// await reads ahead until use.Use.Await returns. It returns false if the client has disconnected or the Use has
// ended, or if the requests of a group's member that has closed have expired.
func (c *rfcClient) await(workers *sync.WaitGroup) bool {
	began := time.Now()
	waiting, stop := context.WithCancel(context.Background())
	ready := make(chan error, 1)
	workers.Go(func() {
		ready <- c.use.Await()
		stop()
	})

	conn := c.access.conn
	err := conn.ReadAhead(waiting)
	if err != nil && (err != io.EOF || !conn.HasSentData()) {
		return false
	}

	// As on a TCP port, a client that has waited for a response in vain has given up its request. The next client
	// would otherwise read that response.
	var nextClient <-chan struct{}
	if err == io.EOF && c.access.wasOpen && conn.SinceLastBytes() >= session.UnackedDeadAfter {
		nextClient = conn.next
	}

	// The Use decides how long a closed client waits. A group's Use cannot, because other members may be connected.
	var expired <-chan time.Time
	switch {
	case err != io.EOF || conn.loan != nil:
	case c.access.member == nil:
		defer c.use.YieldTo(nil)()
	default:
		expired = time.After(c.use.Exit.Rule().TryUntil(0) - time.Since(began))
	}

	select {
	case err = <-ready:
		return err == nil && (expired == nil || !c.use.Exit.Rule().HasExpired(time.Since(began)))
	case <-expired:
		return c.use.HasSession()
	case <-nextClient:
		return c.use.HasSession()
	}
}

// dataSize returns how many bytes for the device a client's Telnet stream contains.
func dataSize(stream []byte) (size int) {
	machine := rfc2217.New(rfc2217.Config{})
	for len(stream) > 0 {
		request, n := machine.Next(stream)
		size += len(request.Data)
		stream = stream[n:]
	}
	return size
}

// hasControls reports whether a client's Telnet stream may change the line settings or the modem lines, or send a
// break. A client that has only tried to negotiate has no such effect.
func hasControls(stream []byte) bool {
	const iac, subnegotiation, sendBreak = 255, 250, 243 // RFC 854
	return bytes.Contains(stream, []byte{iac, subnegotiation}) || bytes.Contains(stream, []byte{iac, sendBreak})
}

// start creates the RFC 2217 state machine, with the current state of the device.
func (c *rfcClient) start() {
	c.updateMu.Lock()
	defer c.updateMu.Unlock()
	now := c.use.Lines.Status()

	c.mu.Lock()
	defer c.mu.Unlock()
	c.readLine = now.Line
	if !c.modemKnown {
		c.modem = now.Reported
	}

	// A new connection does not change DTR and RTS; the device's rule sets them. The owner will soon
	// report their state. Until then, queries get the response "on", as they would after an open on
	// Linux.
	c.machine = rfc2217.New(rfc2217.Config{
		State:         rfc2217.State{Line: cmp.Or(now.Line, now.Wanted), Outputs: line.ModemOutputs},
		IsLineUnknown: !now.IsAnswered,
		Modem:         c.modem,
		Grant: func(before, wanted rfc2217.State) rfc2217.State {
			// Without modem lines, refuse changes of the outputs. A break is still granted, because it
			// needs no modem lines; update withdraws it if it fails.
			if !now.HasSignals {
				wanted.Outputs = before.Outputs
			}
			return wanted
		},
	})
	c.flush()
}

// update passes the UART's current state to the state machine, unless a granted request has yet to be
// forwarded to the Use. The caller holds updateMu.
//
// The client is notified of settings that the device has refused, and of line settings that another
// consumer has set. It is not notified of settings made by another member of its group, because pyserial
// would mistake that for the response to its own request.
func (c *rfcClient) update() {
	if c.isRequestPending {
		return
	}

	now := c.use.Lines.Status()
	c.mu.Lock()
	defer c.mu.Unlock()

	// The client's settings are ignored on a Modbus bus, where the rule's settings apply, and on a
	// read-only attachment. Do not correct them there, because the client would give up.
	isIgnored := c.use.IsModbus() || c.use.ReadOnly
	isOthersChange := c.use.ReadOnly && now.Line != c.readLine
	c.readLine = now.Line
	if !isOthersChange && (isIgnored || now.Line == now.Wanted) {
		c.machine.SetLine(now.Line)
	}

	known, refused := (now.Known|now.Driven)&line.ModemOutputs, line.ModemLines(0)
	actual := c.machine.State()
	if now.Problem != nil && !isIgnored {
		refused = known & c.set
		actual.Break = actual.Break && now.IsBreaking
	}

	c.machine.Outputs(known&^refused, now.On)
	actual.Line = now.Line
	actual.Outputs = actual.Outputs&^known | now.On&known
	c.machine.Correct(actual)
	c.flush()
}

// hasNegotiated reports whether the client uses the connection as a serial port. Call it after start.
func (c *rfcClient) hasNegotiated() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.machine.Active()
}

// flush moves the state machine's pending responses to the queue that write sends. The caller holds mu.
func (c *rfcClient) flush() {
	c.responses = c.machine.Output(c.responses)
	c.changed.Broadcast()
}

// read executes the client's requests until the client disconnects or the Use ends. It returns the error
// that stopped it.
func (c *rfcClient) read() error {
	buf := make([]byte, session.MaxData)
	for {
		n, written, err := c.access.conn.ReadStamped(buf)
		if n == 0 && err != nil {
			return err
		}

		for p := buf[:n]; len(p) > 0; {
			request, taken, ok := c.next(p)
			if !ok || c.access.inWriteSlot(func() error { return c.forward(request, written) }) != nil {
				return net.ErrClosed
			}
			c.noteForwarded()
			p = p[taken:]
		}
		c.access.caughtUp()
	}
}

// next decodes the next request in p, and queues its response. It returns the request, the number of
// bytes consumed, and false if the client has been closed.
func (c *rfcClient) next(p []byte) (rfc2217.Request, int, bool) {
	c.mu.Lock()
	for len(c.responses) > rfcMaxResponses && !c.isClosed {
		c.changed.Wait()
	}
	c.mu.Unlock()

	c.updateMu.Lock()
	defer c.updateMu.Unlock()
	// Update first, because the state machine produces no request for settings that it believes are
	// already in force.
	c.update()

	c.mu.Lock()
	defer c.mu.Unlock()
	request, n := c.machine.Next(p)
	c.isRequestPending = request.Kind == rfc2217.KindLine || request.Kind == rfc2217.KindOutputs || request.Kind == rfc2217.KindBreak
	c.set |= request.Mask
	if request.Kind == rfc2217.KindPurge && request.Purge&rfc2217.PurgeReceive != 0 {
		c.data = c.data[:0]
	}

	c.flush()
	return request, n, !c.isClosed
}

// noteForwarded records that the request returned by next has been forwarded to the Use. It updates the
// state machine, because the device may already have refused the request.
func (c *rfcClient) noteForwarded() {
	c.updateMu.Lock()
	defer c.updateMu.Unlock()
	if c.isRequestPending {
		c.isRequestPending = false
		c.update()
	}
}

// forward sends a request to the owner, in order with the data. It blocks while the device is not
// accepting data.
func (c *rfcClient) forward(r rfc2217.Request, written age.Stamp) error {
	switch r.Kind {
	case rfc2217.KindData:
		return c.access.send(r.Data, written)
	case rfc2217.KindLine:
		c.use.Lines.SetLine(r.State.Line)
	case rfc2217.KindOutputs:
		c.use.Lines.ControlStamped(uart.Drive(r.Mask, r.State.Outputs), written)
	case rfc2217.KindBreak:
		c.breaking = r.State.Break
		if c.breaking {
			c.use.Lines.ControlStamped(uart.BeginBreak(), written)
		} else {
			c.use.Lines.ControlStamped(uart.EndBreak(), written)
		}
	case rfc2217.KindTimedBreak:
		c.use.Lines.ControlStamped(uart.Break(rfcBreak), written)
	case rfc2217.KindPurge:
		var bits uint64
		if r.Purge&rfc2217.PurgeReceive != 0 {
			bits |= session.PurgeReceive
		}
		if r.Purge&rfc2217.PurgeTransmit != 0 {
			bits |= session.PurgeTransmit
		}
		c.access.purge(bits)
	}
	return nil
}

// write sends queued responses and data to the client, until close is called.
func (c *rfcClient) write() {
	var out []byte
	for {
		c.mu.Lock()
		for len(c.responses)+len(c.data) == 0 && !c.isClosed {
			c.changed.Wait()
		}
		if c.isClosed {
			c.mu.Unlock()
			return
		}

		out = append(append(out[:0], c.responses...), c.data...)
		c.responses = c.responses[:0]
		c.data = c.data[:0]
		c.changed.Broadcast()
		c.mu.Unlock()

		_, _ = c.conn.Write(out) // a client that is gone may have left commands, and read ends after them
	}
}

// close makes the read and write loops return. It may be called more than once.
func (c *rfcClient) close() {
	c.mu.Lock()
	c.isClosed = true
	c.changed.Broadcast()
	c.mu.Unlock()
	_ = c.conn.Close()
}

// put encodes and queues as much of p as fits, and returns the number of bytes consumed. The caller holds mu.
func (c *rfcClient) put(p []byte) int {
	if c.machine == nil || c.machine.Suspended() {
		return 0
	}
	n := min(len(p), max(0, rfcMaxData-len(c.data)))
	if n > 0 {
		c.data = c.machine.AppendData(c.data, p[:n])
		c.changed.Broadcast()
	}
	return n
}

// TryWrite queues as much of p as fits into the buffer, without blocking.
func (c *rfcClient) TryWrite(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isClosed {
		return 0, net.ErrClosed
	}
	return c.put(p), nil
}

// Write queues all of p. It blocks while the buffer is full, or while the client has suspended the flow.
func (c *rfcClient) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for done := 0; ; {
		done += c.put(p[done:])
		switch {
		case done == len(p):
			return done, nil
		case c.isClosed:
			return done, net.ErrClosed
		case c.deadlinePassed:
			return done, os.ErrDeadlineExceeded
		}
		c.changed.Wait()
	}
}

// SetWriteDeadline treats any non-zero time as already passed, so a blocked Write fails immediately.
// Package link needs no other deadlines.
func (c *rfcClient) SetWriteDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deadlinePassed = !t.IsZero()
	c.changed.Broadcast()
	return nil
}

// Apply notifies the client of changed modem lines, and of settings that the device has refused. It
// blocks while the client is not reading its responses. Otherwise the queue could grow without limit,
// because the owner may report any number of changes.
func (c *rfcClient) Apply(ctx context.Context, control session.Control) {
	defer context.AfterFunc(ctx, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.changed.Broadcast()
	})()

	c.mu.Lock()
	for len(c.responses) > rfcMaxResponses && !c.isClosed && ctx.Err() == nil {
		c.changed.Wait()
	}

	isStarted := c.machine != nil
	if control.Kind == session.KindModem {
		c.modem, c.modemKnown = line.ModemLines(control.Bits), true
		if isStarted {
			c.machine.Modem(c.modem)
			c.flush()
		}
	}
	c.mu.Unlock()

	if isStarted && control.Kind != session.KindModem {
		c.updateMu.Lock()
		defer c.updateMu.Unlock()
		c.update()
	}
}

func (c *rfcClient) Purge(uint64) {}
