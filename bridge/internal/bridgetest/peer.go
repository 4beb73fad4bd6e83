package bridgetest

import (
	"net"
	"sync"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// Peer is one end of a session, built directly on package session so that a test can inspect and control every
// frame.
type Peer struct {
	fixture *Fixture
	conn    net.Conn
	Accept  session.Accept
	Ended   chan error // receives the reason why the session ended

	mu       sync.Mutex
	end      *session.End
	data     []byte
	controls []session.Control
	deaf     bool // see Deafen
	began    time.Time
}

// DialOwner opens a session. The test fails if the owner refuses it.
func (f *Fixture) DialOwner(open session.Open) *Peer {
	f.T.Helper()
	return f.mustDial(identity.NodeID{1}, open)
}

func (f *Fixture) mustDial(as identity.NodeID, open session.Open) *Peer {
	f.T.Helper()
	synctest.Wait()
	p, err := f.TryOwner(as, open)
	if err != nil {
		f.T.Fatal(err)
	}
	return p
}

var peers byte

// TryOwner opens a session as the given node. It returns an error if the owner refuses.
func (f *Fixture) TryOwner(as identity.NodeID, open session.Open) (*Peer, error) {
	open.Modbus = true // as in every consumer's OPEN
	return f.TryOpen(as, open)
}

// TryOpen is like TryOwner, but does not add Open.Modbus.
func (f *Fixture) TryOpen(as identity.NodeID, open session.Open) (*Peer, error) {
	conn, err := f.dial(f.Ctx, as)
	if err != nil {
		return nil, err
	}

	p := &Peer{fixture: f, conn: conn, Ended: make(chan error, 1), end: session.NewEnd(0), began: time.Now()}
	if open.ID == (session.ID{}) {
		peers++
		open.ID = session.ID{as[0], peers}
	}
	open.Protocol, open.Window = session.Protocol, session.DefaultWindow

	frame, err := session.AppendOpen(nil, open)
	if err != nil {
		return nil, err
	}
	if _, err := conn.Write(frame); err != nil {
		return nil, err
	}

	received, rest, err := p.frame(nil)
	if err != nil {
		return nil, err
	}
	if received.Type == session.TypeClose {
		closed, err := session.ParseClose(received.Payload)
		if err == nil {
			err = closed
		}
		return nil, err
	}

	if p.Accept, err = session.ParseAccept(received.Payload); err != nil {
		return nil, err
	}
	if err := p.end.Connect(0, p.Accept.Next, p.Accept.Window); err != nil {
		return nil, err
	}

	f.Running.Go(func() { p.Ended <- p.read(rest) })
	return p, nil
}

// Impostor returns a Peer that acts as the owner and accepts the OPEN on conn.
func (f *Fixture) Impostor(conn net.Conn) (*Peer, error) {
	return f.ImpostorWith(conn, session.Accept{})
}

// ImpostorWith is like Impostor, but takes the optional fields of its ACCEPT from accept.
func (f *Fixture) ImpostorWith(conn net.Conn, accept session.Accept) (*Peer, error) {
	p := &Peer{fixture: f, conn: conn, Ended: make(chan error, 1), end: session.NewEnd(0), began: time.Now()}
	received, rest, err := p.frame(nil)
	if err != nil {
		return nil, err
	}
	open, err := session.ParseOpen(received.Payload)
	if err != nil {
		return nil, err
	}

	accept.Protocol = session.Protocol
	accept.ID = open.ID
	accept.Window = session.DefaultWindow
	p.Accept = accept
	frame, err := session.AppendAccept(nil, p.Accept)
	if err != nil {
		return nil, err
	}
	if _, err := conn.Write(frame); err != nil {
		return nil, err
	}

	if err := p.end.Connect(0, 0, open.Window); err != nil {
		return nil, err
	}
	f.Running.Go(func() { p.Ended <- p.read(rest) })
	return p, nil
}

// frame reads one frame, starting with the bytes already read in have. It also returns any bytes that follow the
// frame.
func (p *Peer) frame(have []byte) (session.Frame, []byte, error) {
	buf := make([]byte, 4096)
	for {
		f, n, err := session.Decode(have)
		if n > 0 || err != nil {
			return f, have[n:], err
		}
		n, err = p.conn.Read(buf)
		if err != nil {
			return f, nil, err
		}
		have = append(have, buf[:n]...)
	}
}

func (p *Peer) read(rest []byte) error {
	for {
		f, more, err := p.frame(rest)
		if err != nil {
			return err
		}
		rest = more

		p.mu.Lock()
		now := time.Since(p.began)
		e, err := p.end.Input(now, f)
		if err != nil {
			p.mu.Unlock()
			return err
		}
		n := len(e.Data)
		p.data = append(p.data, e.Data...)
		if e.Control.Kind != 0 {
			p.controls = append(p.controls, e.Control)
			n = 1
		}
		if !p.deaf {
			p.end.Delivered(now, n)
		}
		p.mu.Unlock()

		if e.Close != nil {
			return e.Close
		}
		p.flush(time.Second)
	}
}

// flush sends the frames that are due, including acknowledgements that become due within ahead.
func (p *Peer) flush(ahead time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if out := p.end.Output(time.Since(p.began)+ahead, nil); len(out) > 0 {
		_, _ = p.conn.Write(out) // the read loop reports the error
	}
}

// Write sends bytes for the device.
func (p *Peer) Write(b []byte) {
	p.mu.Lock()
	p.end.Write(time.Since(p.began), b)
	p.mu.Unlock()
	p.flush(0)
}

// Control sends c, in order with the data already written.
func (p *Peer) Control(c session.Control) {
	p.mu.Lock()
	if _, err := p.end.Control(c); err != nil {
		p.fixture.T.Error(err)
	}
	p.mu.Unlock()
	p.flush(0)
}

// Request sends a Modbus request that may wait for a second. Its number must be new.
func (p *Peer) Request(number uint64, frame []byte) {
	deadline := p.Accept.ClockMillis + uint64(time.Since(p.began).Milliseconds()) + 1000
	p.Control(session.Control{Kind: session.KindRequest, Number: number, Frame: session.ModbusFrame(frame), Millis: 1000, ClockMillis: deadline})
}

// Deafen stops the peer from sending acknowledgements until Listen is called.
func (p *Peer) Deafen() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.deaf = true
}

// Listen undoes Deafen, and acknowledges everything that arrived in the meantime.
func (p *Peer) Listen() {
	p.mu.Lock()
	p.deaf = false
	p.end.Delivered(time.Since(p.began), p.end.Undelivered())
	p.mu.Unlock()
	p.flush(time.Second)
}

// Unconfirmed returns the number of bytes and controls sent by the peer that are not yet acknowledged.
func (p *Peer) Unconfirmed() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.end.Unacknowledged()
}

// Got returns all bytes that the peer has received.
func (p *Peer) Got() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return string(p.data)
}

// Told returns all controls of one kind that the peer has received.
func (p *Peer) Told(kind session.Kind) []session.Control {
	p.mu.Lock()
	defer p.mu.Unlock()
	var all []session.Control
	for _, c := range p.controls {
		if c.Kind == kind {
			all = append(all, c)
		}
	}
	return all
}

// Close ends the session as an application does.
func (p *Peer) Close() { p.closeWith(session.CloseError{Code: session.CodeNormal}) }

// Die ends the session as the agent does for an application that was killed.
func (p *Peer) Die() { p.closeWith(session.CloseError{Code: session.CodeNormal, HasDied: true}) }

func (p *Peer) closeWith(why session.CloseError) {
	_, _ = p.conn.Write(session.AppendClose(nil, why))
	synctest.Wait()
	_ = p.conn.Close()
}

// As opens the device garage-zwave as node n.
func (f *Fixture) As(n byte) *Peer {
	f.T.Helper()
	return f.mustDial(identity.NodeID{n}, session.Open{Device: "garage-zwave", Take: session.TakeNormal})
}
