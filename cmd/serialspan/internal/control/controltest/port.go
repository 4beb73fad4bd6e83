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

// Port is an in-memory serial port with modem lines that records the control requests it receives. It implements
// publish.Port.
type Port struct {
	stream  io.ReadWriteCloser // connection to the simulated device
	noBreak error
	ended   chan struct{} // closed when the pass goroutine exits

	mu       sync.Mutex // guards the fields below
	changed  *sync.Cond
	out      []byte // output that has not been sent to the device yet
	sending  bool   // a write to stream is in progress
	pressed  bool   // a write deadline has passed
	closed   bool
	line     line.Settings
	on       line.ModemLines
	requests []string
}

// portBuffer is the size of a Port's output buffer in bytes.
const portBuffer = 4096

func newPort(stream io.ReadWriteCloser, settings line.Settings, noBreak error) *Port {
	p := &Port{stream: stream, noBreak: noBreak, ended: make(chan struct{}), line: cmp.Or(settings, line.Default()), on: line.ModemOutputs | line.CTS}
	p.changed = sync.NewCond(&p.mu)
	go p.pass()
	return p
}

// pass forwards buffered output to the device until the port is closed.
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
		_, _ = p.stream.Write(piece) // Read reports a broken stream
		p.mu.Lock()

		p.sending = false
		p.changed.Broadcast()
	}
}

// Read reads what the device sends.
func (p *Port) Read(b []byte) (int, error) { return p.stream.Read(b) }

// TryWrite buffers as much of b as fits, without blocking.
func (p *Port) TryWrite(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.put(b), nil
}

// put appends as much of b as fits to the output buffer. The caller must hold mu.
func (p *Port) put(b []byte) int {
	n := min(len(b), portBuffer-len(p.out))
	p.out = append(p.out, b[:n]...)
	p.changed.Broadcast()
	return n
}

// Write blocks until all of b is buffered, the port is closed or a write deadline is set.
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

// SetWriteDeadline treats any non-zero time as already expired. The zero time clears the deadline.
func (p *Port) SetWriteDeadline(t time.Time) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pressed = !t.IsZero()
	p.changed.Broadcast()
	return nil
}

// Drain waits until all buffered output has been sent to the device.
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

// PurgeOutput discards the buffered output.
func (p *Port) PurgeOutput() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.out = nil
	p.changed.Broadcast()
	return nil
}

// PurgeInput does nothing, because the port has no input buffer.
func (p *Port) PurgeInput() error { return nil }

// Close closes the port and its stream to the device.
func (p *Port) Close() error {
	p.mu.Lock()
	p.closed = true
	p.changed.Broadcast()
	p.mu.Unlock()
	err := p.stream.Close()
	<-p.ended
	return err
}

// Lose makes the port fail as if it had been unplugged.
func (p *Port) Lose() { _ = p.stream.Close() }

// ask records a request and calls do with the lock held.
func (p *Port) ask(request string, do func()) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.requests = append(p.requests, request)
	do()
	return nil
}

// SetLine sets line settings.
func (p *Port) SetLine(s line.Settings) error { return p.ask(s.String(), func() { p.line = s }) }

// Line returns the current line settings.
func (p *Port) Line() line.Settings {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.line
}

// SetModem sets modem outputs.
func (p *Port) SetModem(mask, on line.ModemLines) error {
	return p.ask("modem", func() { p.on = p.on&^mask | on&mask })
}

// SetBreak records the request and returns Agent.NoBreak.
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

// WatchModem reports the modem lines once and then blocks until ctx is done, because the inputs never change.
func (p *Port) WatchModem(ctx context.Context, changed func(line.ModemLines)) error {
	on, _ := p.Modem()
	changed(on)
	<-ctx.Done()
	return nil
}

// Requests returns the recorded control requests. Each one is a line setting, "modem" or "break".
func (p *Port) Requests() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return append([]string(nil), p.requests...)
}

// deviceName is the name of the only published device. Every query resolves to it.
const deviceName = "stick"

// devicePath names a ttyACM, because a Port makes its device wait while it is not read. With a different name, the
// owner would report a gap if a fast device filled the buffer during a pause of the test.
const devicePath = "/dev/ttyACMNONE"

// owner simulates the host that publishes the device.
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

	one := profile.Rule{Match: profile.Match{Path: devicePath}, Name: deviceName, History: a.History, Hold: a.Hold}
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
		Self:   ID(1),
		NameOf: func(identity.NodeID) string { return "server" },
	})

	o.running.Go(func() { _ = o.publisher.Run(ctx) })
	return o
}

// Refuse makes all later attempts to open the device or resume a session fail with the given error. Pass nil to allow
// them again.
func (a *Agent) Refuse(why error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.refusal = why
}

func (a *Agent) currentRefusal() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.refusal
}

// Uses returns a use.Config that resolves every name to the single test device. The first call starts the device's
// owner.
func (a *Agent) Uses() use.Config {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.owner == nil {
		a.owner = a.newOwner()
	}
	o := a.owner

	return use.Config{
		Resolve: func(_ context.Context, query string) (use.Target, error) {
			if err := a.currentRefusal(); err != nil {
				return use.Target{}, err
			}
			return use.Target{Owner: ID(2), Node: "garage", Device: deviceName}, nil
		},
		Opened: func(string, use.Target) {},
		Watch:  func() (<-chan struct{}, func()) { return nil, func() {} },
		Dial: func(context.Context, identity.NodeID) (net.Conn, error) {
			if err := a.currentRefusal(); err != nil { // a held session is resumed even if its lookup fails
				return nil, err
			}

			select {
			case <-o.there:
			case <-o.ctx().Done(): // the test has ended before the owner found its device
				return nil, net.ErrClosed
			}

			program, device := net.Pipe()
			o.running.Go(func() { _ = o.publisher.Serve(o.ctx(), device, ID(1)) })
			return program, nil
		},
	}
}

// PortSessions returns the user of each session on the device's owner, keyed by session ID.
func (a *Agent) PortSessions() map[session.ID]string {
	users := map[session.ID]string{}
	for _, s := range a.owner.publisher.Sessions() {
		users[s.ID] = s.User
	}
	return users
}

// EndSessions ends all sessions of programs.
func (a *Agent) EndSessions(why session.CloseError) { a.owner.publisher.EndPeer(ID(1), why) }

// Close stops the device's owner, if it was started.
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
