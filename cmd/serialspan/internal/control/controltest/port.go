package controltest

import (
	"cmp"
	"context"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// Port is a serial port with modem lines in memory, and a record of what it was asked
// for. It satisfies publish.Port.
type Port struct {
	stream  io.ReadWriteCloser // to the device
	noBreak error
	ended   chan struct{} // closed when pass has ended

	mu       sync.Mutex // guards the fields below
	changed  *sync.Cond
	out      []byte // written and not sent
	sending  bool   // some of it
	pressed  bool   // a write deadline has passed
	closed   bool
	line     line.Settings
	on       line.ModemLines
	requests []string
}

// portBuffer is how much a Port takes that its device has not taken.
const portBuffer = 4096

func newPort(stream io.ReadWriteCloser, settings line.Settings, noBreak error) *Port {
	p := &Port{stream: stream, noBreak: noBreak, ended: make(chan struct{}), line: cmp.Or(settings, line.Default()), on: line.ModemOutputs | line.CTS}
	p.changed = sync.NewCond(&p.mu)
	go p.pass()
	return p
}

// pass sends what was written, until Close.
func (p *Port) pass() {
	defer close(p.ended)
	p.mu.Lock()
	defer p.mu.Unlock()

	for {
		for len(p.out) == 0 && !p.closed {
			p.changed.Wait()
		}
		if p.closed {
			return
		}

		piece := p.out
		p.out, p.sending = nil, true
		p.changed.Broadcast()

		p.mu.Unlock()
		_, _ = p.stream.Write(piece) // its reader finds out
		p.mu.Lock()

		p.sending = false
		p.changed.Broadcast()
	}
}

// Read reads what the device sends.
func (p *Port) Read(b []byte) (int, error) { return p.stream.Read(b) }

// TryWrite takes what fits.
func (p *Port) TryWrite(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.put(b), nil
}

// put takes what fits. mu is held.
func (p *Port) put(b []byte) int {
	n := min(len(b), portBuffer-len(p.out))
	p.out = append(p.out, b[:n]...)
	p.changed.Broadcast()
	return n
}

// Write takes all.
func (p *Port) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for done := 0; ; p.changed.Wait() {
		done += p.put(b[done:])
		switch {
		case done == len(b):
			return done, nil
		case p.closed:
			return done, net.ErrClosed
		case p.pressed:
			return done, os.ErrDeadlineExceeded
		}
	}
}

// SetWriteDeadline knows only "at once" (any time) and "never" (zero).
func (p *Port) SetWriteDeadline(t time.Time) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pressed = !t.IsZero()
	p.changed.Broadcast()
	return nil
}

// Drain waits until the device has taken what was written.
func (p *Port) Drain(ctx context.Context) error {
	defer context.AfterFunc(ctx, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.changed.Broadcast()
	})()
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.out) > 0 || p.sending {
		if ctx.Err() != nil || p.closed {
			return net.ErrClosed
		}
		p.changed.Wait()
	}
	return nil
}

// PurgeOutput drops what was not sent.
func (p *Port) PurgeOutput() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.out = nil
	p.changed.Broadcast()
	return nil
}

// PurgeInput finds nothing to drop.
func (p *Port) PurgeInput() error { return nil }

// Close closes the way to the device.
func (p *Port) Close() error {
	p.mu.Lock()
	p.closed = true
	p.changed.Broadcast()
	p.mu.Unlock()
	err := p.stream.Close()
	<-p.ended
	return err
}

// Lose makes the port fail, as one that is pulled out.
func (p *Port) Lose() { _ = p.stream.Close() }

// ask notes a request and does it.
func (p *Port) ask(request string, do func()) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.requests = append(p.requests, request)
	do()
	return nil
}

// SetLine sets line settings.
func (p *Port) SetLine(s line.Settings) error { return p.ask(s.String(), func() { p.line = s }) }

// Line returns those in force.
func (p *Port) Line() line.Settings {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.line
}

// SetModem sets modem outputs.
func (p *Port) SetModem(mask, on line.ModemLines) error {
	return p.ask("modem", func() { p.on = p.on&^mask | on&mask })
}

// SetBreak begins or ends a break, unless Agent.NoBreak says why not.
func (p *Port) SetBreak(line.Drive) error {
	_ = p.ask("break", func() {})
	return p.noBreak
}

// Modem returns the modem lines that are on.
func (p *Port) Modem() (line.ModemLines, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.on, nil
}

// WatchModem tells the modem lines once: nobody drives the inputs.
func (p *Port) WatchModem(ctx context.Context, changed func(line.ModemLines)) error {
	on, _ := p.Modem()
	changed(on)
	<-ctx.Done()
	return nil
}

// Requests returns what was asked for so far: line settings, "modem", "break".
func (p *Port) Requests() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return append([]string(nil), p.requests...)
}

// deviceName is by what the one device is published, whatever name led to it.
const deviceName = "stick"

// owner is a node with one device.
type owner struct {
	publisher *publish.Publisher
	running   sync.WaitGroup
	stop      context.CancelFunc
	ctx       func() context.Context
	there     chan struct{} // closed when the device is published
}

func (a *Agent) newOwner() *owner {
	ctx, cancel := context.WithCancel(context.Background())
	o := &owner{stop: cancel, ctx: func() context.Context { return ctx }, there: make(chan struct{})}
	there := sync.OnceFunc(func() { close(o.there) })

	one := profile.Rule{Match: profile.Match{Path: "/dev/" + deviceName}, Name: deviceName, History: a.History, Hold: a.Hold}
	if a.Share {
		one.Busy = profile.BusyShare
	}

	o.publisher = publish.New(publish.Config{
		Policy: profile.Policy{Rules: []profile.Rule{one}},
		Ports: publish.Ports{
			Discover: func() ([]profile.Candidate, error) { return nil, nil },
			Exists:   func(string) bool { return true },
			Open: func(spec publish.PortSpec) (publish.Port, error) {
				stream := io.ReadWriteCloser(newEcho())
				if a.Open != nil {
					stream = a.Open()
				}
				p := newPort(stream, spec.Line, a.NoBreak)
				a.mu.Lock()
				defer a.mu.Unlock()
				a.ports = append(a.ports, p)
				return p, nil
			},
		},
		OnDevices: func(all []registry.Device) {
			if len(all) > 0 {
				there()
			}
		},
		NameOf: func(identity.NodeID) string { return "server" },
	})

	o.running.Go(func() { _ = o.publisher.Run(ctx) })
	return o
}

// Refuse says why no program may open the device from now on; nil: all may.
func (a *Agent) Refuse(why error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.refusal = why
}

// Uses lead every name to the one device, whose port Open makes.
func (a *Agent) Uses() use.Config {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.owner == nil {
		a.owner = a.newOwner()
	}
	o := a.owner

	return use.Config{
		Resolve: func(_ context.Context, query string) (use.Target, error) {
			a.mu.Lock()
			defer a.mu.Unlock()
			if a.refusal != nil {
				return use.Target{}, a.refusal
			}
			return use.Target{Owner: ID(2), Node: "garage", Device: deviceName}, nil
		},
		Opened: func(string, use.Target) {},
		Watch:  func() (<-chan struct{}, func()) { return nil, func() {} },
		Dial: func(context.Context, identity.NodeID) (net.Conn, error) {
			<-o.there
			program, device := net.Pipe()
			o.running.Go(func() { _ = o.publisher.Serve(o.ctx(), device, ID(1)) })
			return program, nil
		},
	}
}

// PortSessions are the sessions of programs and their users, as the device's node knows
// them.
func (a *Agent) PortSessions() map[session.ID]string {
	users := map[session.ID]string{}
	for _, s := range a.owner.publisher.Sessions() {
		users[s.ID] = s.User
	}
	return users
}

// EndSessions ends all sessions of programs.
func (a *Agent) EndSessions(why session.CloseError) { a.owner.publisher.EndPeer(ID(1), why) }

// Close ends the device's node, if there was any use of it.
func (a *Agent) Close() {
	a.mu.Lock()
	o := a.owner
	a.mu.Unlock()
	if o != nil {
		o.stop()
		o.running.Wait()
	}
}

// Opened returns the ports that were opened so far.
func (a *Agent) Opened() []*Port {
	a.mu.Lock()
	defer a.mu.Unlock()
	return append([]*Port(nil), a.ports...)
}
