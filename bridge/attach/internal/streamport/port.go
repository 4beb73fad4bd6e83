// Package streamport is the attachment that applications use by a stream: raw TCP, RFC 2217 or a UNIX
// socket. One client at a time has the device and a session of its own, and the arbiter picks it. With
// busy "share" all clients are a group with one session.
//
// Besides those of package listener, a client has two goroutines for RFC 2217. With busy "share" it has
// one more while it has a backlog.
package streamport

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/attach/internal/listener"
	"github.com/serialspan/serialspan/bridge/attach/internal/local"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/link"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/problem"
)

// maxClients bounds the clients of a listener that serves one at a time, waiting ones included.
const maxClients = 32

// Port is the local.Side of a TCP port, an RFC 2217 port or a UNIX socket.
type Port struct {
	attachment *local.Attachment
	listener   *listener.Port
	arbiter    *arbiter     // has no clients with busy "share"
	dropped    atomic.Int64 // clients that fell behind
}

// New returns a Port that does nothing until Run. open and browsers are as in listener.New.
func New(a *local.Attachment, open listener.Open, browsers *atomic.Uint64) *Port {
	limit := maxClients
	if a.Spec.Busy == profile.BusyShare {
		limit = cmp.Or(a.Spec.MaxClients, client.DefaultMaxClients)
	}
	arbiter := newArbiter(a.Spec.Busy, a.Log)
	arbiter.report = a.Report
	return &Port{attachment: a, listener: listener.New(a, open, limit, browsers), arbiter: arbiter}
}

// Run implements local.Side.
func (p *Port) Run(ctx context.Context) {
	var workers sync.WaitGroup
	defer workers.Wait()
	var shared *sharing
	if p.attachment.Spec.Busy == profile.BusyShare {
		shared = p.newSharing(ctx, &workers)
	}
	p.listener.Run(ctx, &workers, func(ctx context.Context, conn *listener.Conn) error {
		return p.serve(ctx, &clientConn{Conn: conn, sharing: shared, arrived: time.Now()}, &workers)
	})
}

// Status implements local.Side.
func (p *Port) Status() use.Status {
	s := p.attachment.Status()
	if p.attachment.Spec.Busy == profile.BusyShare {
		s.Clients = p.listener.Clients()
		s.ClientsDropped = int(p.dropped.Load())
	}
	return s
}

// Problems implements local.Side.
func (p *Port) Problems() []problem.Problem {
	return p.attachment.Problems(p.listener.Problem(), problem.New(problem.ClientContest, "", p.arbiter.problem()))
}

// serve serves one client when it gets the device. Its error says why the client is refused.
func (p *Port) serve(ctx context.Context, c *clientConn, workers *sync.WaitGroup) error {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	c.end = end
	stop := context.AfterFunc(ctx, func() { _ = c.Close() }) // ends the wait
	var err error
	if c.sharing != nil {
		err = c.sharing.admit(c)
	} else if err = p.arbiter.acquire(ctx, c); err == nil {
		defer p.arbiter.release()
	}
	stop()
	switch {
	case errors.Is(err, errTaken):
		return err
	case err != nil: // it has left
	case p.attachment.Spec.Kind() == client.KindRFC2217:
		p.serveRFC2217(ctx, c, workers)
	default:
		p.serveRaw(ctx, c, workers)
	}
	return nil
}

// startUse starts the use of a client, or of the group that it begins.
func (p *Port) startUse(ctx context.Context, workers *sync.WaitGroup, first *clientConn, to link.Sink, ended func(error)) *use.Use {
	a := p.attachment
	options := use.Options{Line: a.Spec.Line.String(), FailFast: !a.MayWait()}
	return a.StartUse(ctx, workers, local.UseSpec{Sink: to, Options: options, UnreadSince: first.arrived, Ended: ended})
}

// clientConn is a client, with its claim to the device.
type clientConn struct {
	*listener.Conn
	end       context.CancelCauseFunc // ends its use
	sharing   *sharing                // nil: one client at a time has the device
	arrived   time.Time               // when it connected
	hasWaited bool                    // it has waited for a client that was still connected

	since    time.Time     // since when it has the device
	next     chan struct{} // closed when another client waits for the device
	replaces bool          // it took the device from another client
}

// closeGrace is how long the last bytes of a client may take to reach the device, after another
// client has taken it.
const closeGrace = 300 * time.Millisecond

// evict ends this client, because another takes the device.
func (c *clientConn) evict() {
	_ = c.Close()
	time.AfterFunc(closeGrace, func() { c.end(use.ErrLocalClosed) })
}
