package streamport

import (
	"context"
	"sync"

	"github.com/serialspan/serialspan/bridge/attach/internal/local"
	"github.com/serialspan/serialspan/bridge/attach/internal/sockport"
	"github.com/serialspan/serialspan/bridge/use"
)

// Store keeps the raw clients that have the device connected across a restart of this process. Package clientstore
// implements it.
type Store interface {
	// Adopt passes each client of the previous process to readmit, which returns nil if it refuses the client. If it
	// accepts any, the next Use must be theirs.
	Adopt(readmit func(sockport.Inherited) *sockport.Conn)
	// StartUse wraps local.Attachment.StartUse. If the process exits and the store is available, the Use calls interrupt
	// once. If that interrupts any client and returns true, the Use is suspended instead of closed.
	StartUse(ctx context.Context, workers *sync.WaitGroup, spec local.UseSpec, interrupt func() bool) *use.Use
	// Guard keeps a client connected through a crash, until it first writes. The caller must call stop.
	Guard(c *sockport.Conn) (stop func())
	// HandOver keeps an interrupted client for the next process, after its Use has ended.
	HandOver(c *sockport.Conn)
	// Leave saves the suspended Use. It is called once, when all clients have returned.
	Leave()
}

// noStore is the Store of a Port whose clients do not survive a restart.
type noStore struct{ attachment *local.Attachment }

func (noStore) Adopt(func(sockport.Inherited) *sockport.Conn) {}
func (noStore) Guard(*sockport.Conn) (stop func())            { return func() {} }
func (noStore) HandOver(*sockport.Conn)                       {}
func (noStore) Leave()                                        {}

func (s noStore) StartUse(ctx context.Context, workers *sync.WaitGroup, spec local.UseSpec, _ func() bool) *use.Use {
	return s.attachment.StartUse(ctx, workers, spec)
}

// resume gives the device back to the clients of the previous process, before any new client can get it.
func (p *Port) resume(ctx context.Context, shared *sharing, workers *sync.WaitGroup) {
	var clients []*clientConn
	hasRoom := true
	p.Store.Adopt(func(from sockport.Inherited) *sockport.Conn {
		if !hasRoom {
			_ = from.Conn.Close()
			return nil
		}

		conn := p.socket.Readmit(ctx, from)
		if conn != nil {
			c := newClientConn(conn, shared)
			c.isInherited = true
			clients = append(clients, c)
			hasRoom = shared != nil
		}
		return conn
	})

	switch {
	case len(clients) == 0:
	case shared == nil:
		p.resumeHolder(ctx, clients[0], workers)
	default:
		for i, m := range shared.rejoin(clients) {
			p.serveInherited(ctx, clients[i], workers, func() { p.forwardRaw(memberAccess(clients[i], m)) })
		}
	}
}

// resumeHolder continues the client that had the device to itself.
func (p *Port) resumeHolder(ctx context.Context, c *clientConn, workers *sync.WaitGroup) {
	ctx, c.end = context.WithCancelCause(ctx)
	p.arbiter.seat(c)
	p.serveInherited(ctx, c, workers, func() {
		defer c.end(nil)
		defer p.arbiter.release()
		p.serveRaw(ctx, c, workers)
	})
}

// serveInherited calls serve in a goroutine of workers, and then ends the client like any other.
func (p *Port) serveInherited(ctx context.Context, c *clientConn, workers *sync.WaitGroup, serve func()) {
	workers.Go(func() {
		p.socket.Serve(ctx, c.Conn, workers, func(context.Context, *sockport.Conn) error {
			serve()
			p.countUnsent(c)
			return nil
		})
	})
}

// interrupt stops reading from a client that has its own Use, and reports whether the next process should continue it.
func (c *clientConn) interrupt() bool {
	if c.IsClosed() || c.hasFinished.Load() {
		return false
	}
	c.Interrupt()
	return true
}

// hangUp disconnects a raw client, unless it goes to the next process.
func (c *clientConn) hangUp() {
	if !c.IsInterrupted() {
		_ = c.Close()
	}
}

// interrupt stops reading from all members, and reports whether there are any.
func (g *group) interrupt() bool {
	g.sharing.mu.Lock()
	defer g.sharing.mu.Unlock()
	for _, m := range g.members {
		m.conn.Interrupt()
	}
	return len(g.members) > 0
}

// rejoin forms a group of inherited clients. They join together, so that each gets all of the resumed session's bytes.
func (s *sharing) rejoin(clients []*clientConn) (members []*member) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range clients {
		if c.HasSentData() {
			c.Pass() // it did so in the previous process, and may now be idle for a long time
		}
		members = append(members, s.addMemberLocked(c, newRawSink(c), c.hangUp))
	}
	return members
}

// isUpToDate reports whether the client has received everything that the group has. The next process knows no backlog.
func (m *member) isUpToDate() bool {
	m.group.sharing.mu.Lock()
	defer m.group.sharing.mu.Unlock()
	return !m.draining && !m.isDiscarding
}
