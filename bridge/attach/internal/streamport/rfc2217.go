package streamport

import (
	"cmp"
	"context"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/uart"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/rfc2217"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// Limits of the bytes that wait for an RFC 2217 client.
const (
	// rfcMaxData bounds the device's data; the session keeps the rest.
	rfcMaxData = 16384
	// rfcMaxResponses bounds the answers. If a client sends commands without reading the answers,
	// its commands are not read any more.
	rfcMaxResponses = 65536
)

// rfcBreak is the length of the break for IAC BRK, which does not name one.
const rfcBreak = 250 * time.Millisecond

// serveRFC2217 serves one client. It sends nothing before there is a session, or a long wait. So a refused
// client sees a connection that closes at once, as if the machine had no such port.
func (p *Port) serveRFC2217(ctx context.Context, conn *clientConn, workers *sync.WaitGroup) {
	c := &rfcClient{conn: conn}
	c.changed = sync.NewCond(&c.mu)
	c.access = p.grantAccess(ctx, conn, c, workers, c.close)
	c.use = c.access.use
	var err error
	if early, ok := c.await(workers); ok {
		c.start()
		workers.Go(c.write)
		err = c.read(early)
	}
	if err != io.EOF {
		c.close()
	}
	if c.breaking && c.access.member != nil { // the owner ends a break only with the session
		_ = c.access.inTurn(func() error { return c.forward(rfc2217.Request{Kind: rfc2217.KindBreak}) })
	}
	c.access.hangsUp = err == io.EOF && c.hasNegotiated()
	c.access.leave(err)
	c.close()
}

// rfcClient is a client's connection with its RFC 2217 machine. It is the Sink of the session.
// One goroutine reads the connection, another writes to it.
type rfcClient struct {
	conn     net.Conn
	access   clientAccess
	use      *use.Use // of access
	breaking bool     // it has begun a break and not ended it; only read uses it

	// updateMu is held from reading the use's UART until the machine has that state. Lock it before mu.
	updateMu         sync.Mutex
	isRequestPending bool          // the machine has granted a request that the use does not have yet
	readLine         line.Settings // the device's, when they were last read

	mu             sync.Mutex
	changed        *sync.Cond       // signals changes of the fields below
	machine        *rfc2217.Machine // has what the client was told; nil: no session yet
	modem          line.ModemLines  // the latest report, at its place in the data
	modemKnown     bool             // the owner has sent modem
	set            line.ModemLines  // outputs that the client has set
	responses      []byte           // Telnet commands for the client; they go before data
	data           []byte           // from the device, encoded
	deadlinePassed bool             // the write deadline has passed
	isClosed       bool
}

// await blocks as use.Use.Await does. It returns the bytes that the client sent meanwhile,
// and false if the client has left or the use is over.
func (c *rfcClient) await(workers *sync.WaitGroup) (early []byte, ok bool) {
	ready := make(chan error, 1)
	workers.Go(func() {
		err := c.use.Await()
		_ = c.conn.SetReadDeadline(time.Unix(1, 0)) // long ago: Read returns at once
		ready <- err
	})
	buf := make([]byte, 4096)
	n := 0
	var err error
	for err == nil && n < len(buf) {
		var more int
		more, err = c.conn.Read(buf[n:])
		n += more
	}
	var giveUp <-chan time.Time
	if err == io.EOF && n > 0 { // it may wait for a reply
		giveUp = time.After(replyTime)
	} else if err != nil && !os.IsTimeout(err) {
		return nil, false
	}
	select {
	case err = <-ready:
	case <-giveUp:
	}
	if err != nil {
		return nil, false
	}
	_ = c.conn.SetReadDeadline(time.Time{})
	return buf[:n], true
}

// start makes the RFC 2217 machine, with the present state of the device.
func (c *rfcClient) start() {
	c.updateMu.Lock()
	defer c.updateMu.Unlock()
	now := c.use.UART()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readLine = now.Line
	if !c.modemKnown {
		c.modem = now.Reported
	}
	// A new connection does not change DTR and RTS: the device's rule sets them. The owner
	// reports them soon. Until then a query is answered with "on", as after an open on Linux.
	c.machine = rfc2217.New(rfc2217.Config{
		State:         rfc2217.State{Line: cmp.Or(now.Line, now.Wanted), Outputs: line.ModemOutputs},
		IsLineUnknown: !now.IsAnswered,
		Modem:         c.modem,
		Grant: func(before, wanted rfc2217.State) rfc2217.State {
			if !now.HasSignals { // a break needs no modem lines; update takes it back if it fails
				wanted.Outputs = before.Outputs
			}
			return wanted
		},
	})
	c.flush()
}

// update gives the machine the state of the UART, unless a request is on its way to the use. The client is
// told what the device has refused, and a line that another consumer has set. It is not told what a member
// of its group has set: pyserial would take that for the answer to a request of its own. telling is held.
func (c *rfcClient) update() {
	if c.isRequestPending {
		return
	}
	now := c.use.UART()
	c.mu.Lock()
	defer c.mu.Unlock()
	// If the rule's settings win, or the client only reads, a correction would make it give up.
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

// flush takes the machine's answers, for write. mu is held.
func (c *rfcClient) flush() {
	c.responses = c.machine.Output(c.responses)
	c.changed.Broadcast()
}

// read carries out the client's requests, until it closes or the use is over. It returns why.
func (c *rfcClient) read(early []byte) error {
	buf := make([]byte, session.MaxData)
	n := copy(buf, early)
	for {
		for p := buf[:n]; len(p) > 0; {
			request, taken, ok := c.next(p)
			if !ok || c.access.inTurn(func() error { return c.forward(request) }) != nil {
				return net.ErrClosed
			}
			c.noteForwarded()
			p = p[taken:]
		}
		c.access.caughtUp()
		var err error
		if n, err = c.conn.Read(buf); n == 0 && err != nil {
			return err
		}
	}
}

// next decodes the next request of p, and queues its answer.
func (c *rfcClient) next(p []byte) (rfc2217.Request, int, bool) {
	c.mu.Lock()
	for len(c.responses) > rfcMaxResponses && !c.isClosed {
		c.changed.Wait()
	}
	c.mu.Unlock()
	c.updateMu.Lock()
	defer c.updateMu.Unlock()
	c.update() // the machine makes no request for settings that it takes to be in force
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

// noteForwarded notes that the use has the request of next. The device may have refused it already.
func (c *rfcClient) noteForwarded() {
	c.updateMu.Lock()
	defer c.updateMu.Unlock()
	if c.isRequestPending {
		c.isRequestPending = false
		c.update()
	}
}

// forward sends a request to the owner, in order with the data. It blocks while the device does not
// take the data.
func (c *rfcClient) forward(r rfc2217.Request) error {
	switch r.Kind {
	case rfc2217.KindData:
		return c.access.send(r.Data)
	case rfc2217.KindLine:
		c.use.SetLine(r.State.Line)
	case rfc2217.KindOutputs:
		c.use.Drive(r.Mask, r.State.Outputs)
	case rfc2217.KindBreak:
		c.breaking = r.State.Break
		if c.breaking {
			c.use.Control(uart.BeginBreak())
		} else {
			c.use.Control(uart.EndBreak())
		}
	case rfc2217.KindTimedBreak:
		c.use.Control(uart.Break(rfcBreak))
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

// write sends answers and data to the client, until close.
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
		if _, err := c.conn.Write(out); err != nil {
			c.close()
			return
		}
	}
}

// close ends read and write. It may be called more than once.
func (c *rfcClient) close() {
	c.mu.Lock()
	c.isClosed = true
	c.changed.Broadcast()
	c.mu.Unlock()
	_ = c.conn.Close()
}

// put encodes the part of p that there is room for, and returns its length. mu is held.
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

// TryWrite writes what the buffer has room for.
func (c *rfcClient) TryWrite(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isClosed {
		return 0, net.ErrClosed
	}
	return c.put(p), nil
}

// Write waits for room, also while the client has suspended the flow.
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

// SetWriteDeadline ends Write at once for any time but zero. Package link needs no other
// deadlines.
func (c *rfcClient) SetWriteDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deadlinePassed = !t.IsZero()
	c.changed.Broadcast()
	return nil
}

// Apply reports changes to the client: of modem lines, and of settings that the device did not
// take. It blocks while the client does not read its answers, because the owner may report any
// number of changes.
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
