// Package sockport contains the code that stream ports and Modbus TCP ports share. It accepts clients,
// limits their number and keeps them in order. It disconnects browsers, and clients whose host has died.
// A refused client gets no error message, because a raw stream may carry only the device's bytes.
//
// Each client has two goroutines. They run in the WaitGroup that the caller passes to Port.Run. A third
// reads ahead while the client waits for the device.
package sockport

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/serialspan/serialspan/bridge/attach/internal/local"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/accept"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/mesh/system"
)

// These errors say why a client is refused.
var (
	errBrowser = errors.New("it is a browser, and web pages are not allowed to access devices")
	errTooMany = &Refusal{"too many other clients are connected", "stop one of them, or raise max_clients (available on Modbus ports and with busy: share)"}
	errSource  = &Refusal{"its address is not in the from list", "add it to the attachment's from list, or stop that client"}
)

// Open is a function that creates a listening socket.
type Open func(context.Context) (net.Listener, error)

// TCP returns an Open function that listens on the attachment's TCP address.
func TCP(s client.AttachmentSpec) Open {
	return func(ctx context.Context) (net.Listener, error) {
		config := accept.TCPConfig()
		if s.Kind() == client.KindRFC2217 {
			config.Control = keepUrgentData
		}
		network := "tcp"
		if at, err := netip.ParseAddrPort(s.Where()); err == nil && at.Addr().Is4() {
			network = "tcp4" // with "tcp", Go would also listen on IPv6 for the address 0.0.0.0
		}
		return config.Listen(ctx, network, s.Where())
	}
}

// keepUrgentData makes the kernel deliver TCP urgent bytes inline, in each client's normal stream.
// Telnet's Synch is the sequence IAC DM, and one of the two bytes is sent as urgent data (RFC 854).
// Without that byte, the remaining one would be treated as data, or would swallow the byte after it.
func keepUrgentData(_, _ string, raw syscall.RawConn) error {
	var failed error
	err := raw.Control(func(fd uintptr) { failed = setUrgentInline(fd) })
	return errors.Join(err, failed)
}

// Port is the listening socket of an attachment, with its clients. It is safe for concurrent use.
type Port struct {
	attachment *local.Attachment
	open       Open
	browsers   *atomic.Uint64
	loop       accept.Loop
	clients    *arrivals
	refusals   refusalTracker

	mu        sync.Mutex
	refusal   error     // the refusal that was last logged at level Info
	refusedAt time.Time // when refusal was logged
}

// New returns a Port that accepts at most limit clients, including waiting ones. The Port increments
// browsers for each browser that it disconnects.
func New(a *local.Attachment, open Open, limit int, browsers *atomic.Uint64) *Port {
	return &Port{attachment: a, open: open, browsers: browsers, clients: newArrivals(limit)}
}

// Run listens until ctx is done. It calls serve for each client in a goroutine of workers, and closes
// the connection afterwards. An error from serve is the reason for refusing the client. If the listening socket
// fails, Run creates a new one, and existing clients stay connected.
func (p *Port) Run(ctx context.Context, workers *sync.WaitGroup, serve func(context.Context, *Conn) error) {
	a := p.attachment
	a.Repeat(ctx, func(ctx context.Context) error {
		from, err := p.open(ctx)
		if errors.Is(err, system.AddressInUse) {
			return problem.Advise(err, "stop the program that is using this address, or choose a different one")
		}
		if err != nil {
			return fmt.Errorf("listen: %w", err)
		}
		a.SetUp(from.Addr().String())
		a.Log.Info("attachment is listening", "address", from.Addr().String())

		stamping := newStampingListener(from, a.Clock)
		return p.loop.Run(ctx, stamping, func(conn net.Conn) {
			if c := newConn(conn, stamping.connected); p.admit(ctx, c) {
				workers.Go(func() { p.Serve(ctx, c, workers, serve) })
			}
		})
	})
}

// admit gives a client a slot, or refuses it and returns false.
func (p *Port) admit(ctx context.Context, c *Conn) bool {
	p.prepareForExit(ctx, c)
	switch {
	case !p.allows(c):
		p.refuse(c, errSource)
	case !p.clients.enter(ctx, c):
		p.countIfClosed(c)
		p.refuse(c, errTooMany)
	default:
		return true
	}
	return false
}

// countIfClosed counts the bytes of a client that has closed while it waited for a slot. It cannot notice its refusal.
func (p *Port) countIfClosed(c *Conn) {
	if c.HasClosed() {
		p.attachment.CountUnsent(c.unread())
	}
}

// Clients returns the number of connected clients.
func (p *Port) Clients() int { return len(p.clients.slots) }

// Problem reports why the Port cannot accept clients, or names a client that it keeps refusing.
func (p *Port) Problem() problem.Problem {
	if failing := p.loop.Problem(); !failing.IsZero() {
		return failing
	}
	return p.refusals.problem()
}

// Serve calls serve for one client, and then closes its connection. Run does that for the clients that it accepts.
func (p *Port) Serve(ctx context.Context, c *Conn, workers *sync.WaitGroup, serve func(context.Context, *Conn) error) {
	defer p.clients.leave(c)
	defer func() { _ = c.Close() }()
	ctx, end := context.WithCancel(ctx)
	defer end()
	address := c.RemoteAddr().String()
	workers.Go(func() {
		if accept.AwaitDeadHost(ctx, c) {
			p.attachment.Log.Info("client's host stopped responding", "address", address)
			_ = c.Close()
		}
	})
	switch err := serve(ctx, c); {
	case c.isBrowser:
		p.browsers.Add(1)
		p.refuse(c, errBrowser)
	case err != nil:
		p.refuse(c, err)
	}
}

// allows reports whether the attachment's "from" list permits the client's address.
func (p *Port) allows(conn net.Conn) bool {
	from, _ := conn.RemoteAddr().(*net.TCPAddr)
	return p.attachment.Spec.From.Allows(from.AddrPort().Addr()) // a UNIX socket yields the zero address
}

// refuse closes a client's connection and logs the reason. It logs a repeated reason at level Info at
// most once a minute, because some clients reconnect many times a second.
func (p *Port) refuse(conn net.Conn, why error) {
	_ = conn.Close()
	if refusal, ok := errors.AsType[*Refusal](why); ok {
		p.refusals.note(conn.RemoteAddr(), refusal)
	}
	p.mu.Lock()
	level := slog.LevelInfo
	if why == p.refusal && time.Since(p.refusedAt) < time.Minute {
		level = slog.LevelDebug
	} else {
		p.refusal = why
		p.refusedAt = time.Now()
	}
	p.mu.Unlock()
	p.attachment.Log.Log(context.Background(), level, "client refused", "address", conn.RemoteAddr().String(), "err", why)
}
