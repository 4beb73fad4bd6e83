package streamport

import (
	"cmp"
	"context"
	"sync"

	"github.com/serialspan/serialspan/bridge/attach/internal/sockport"
	"github.com/serialspan/serialspan/bridge/internal/uart"
	"github.com/serialspan/serialspan/bridge/use"
)

// A session takes two round trips. So a script that connects for each command can be faster than its sessions, and
// with max_stale its commands would expire in the queue. The client that has the device therefore lends its session
// to the clients behind it that have already closed, one after the other. They get no responses.
//
// The last client in the queue always gets a session of its own, because it may have closed only its sending side.

// waitingClients finds the clientConn of each connection that waits for the device. It is safe for concurrent use.
type waitingClients struct {
	mu  sync.Mutex
	all map[*sockport.Conn]*clientConn
}

func (w *waitingClients) add(c *clientConn) (remove func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.all == nil {
		w.all = map[*sockport.Conn]*clientConn{}
	}
	w.all[c.Conn] = c

	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.all, c.Conn)
	}
}

// borrowerBehind returns the client that may use the session of holder next, or nil.
func (w *waitingClients) borrowerBehind(holder *clientConn) *clientConn {
	behind := holder.Behind()
	if len(behind) < 2 || !behind[0].HasClosed() {
		return nil
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	return w.all[behind[0]]
}

// loan is a session that a client lends to a later one.
type loan struct {
	use     *use.Use
	hangsUp bool // the borrower's clientAccess.hangsUp; valid once it has sent everything
}

// lendSession lets the closed clients behind a's client send through its session. That client has sent everything.
// lendSession returns the hangsUp of the last sender.
func (p *Port) lendSession(a clientAccess) (hangsUp bool) {
	hangsUp = a.hangsUp
	if p.attachment.StaleLimit() == 0 {
		return hangsUp
	}

	// Nothing can be sent before the session has begun, and more clients may close meanwhile.
	defer a.use.YieldTo(a.conn.next)()
	if !a.use.HasSession() && a.use.Await() != nil {
		return hangsUp
	}

	for !a.use.View().Over && !a.conn.IsInterrupted() {
		borrower := p.waiting.borrowerBehind(a.conn)
		if borrower == nil {
			break
		}

		_ = a.conn.Close() // the responses are no longer this client's
		p.prepareForBorrower(a.use, hangsUp)
		l := &loan{use: a.use}
		borrower.loans <- l
		<-borrower.SentAll()
		hangsUp = l.hangsUp
	}
	return hangsUp
}

// prepareForBorrower restores the line settings and outputs that a new session would have.
func (p *Port) prepareForBorrower(u *use.Use, hangsUp bool) {
	now := u.Lines.Status()
	if now.IsBreaking {
		u.Lines.Control(uart.EndBreak())
	}

	isLowered := hangsUp && hangUp(u)
	if isLowered || now.Driven != 0 {
		u.Lines.Control(uart.Opened())
	}

	initial := cmp.Or(p.attachment.Spec.Line, u.RuleLine())
	if !initial.IsZero() && !now.Wanted.IsZero() && now.Wanted != initial {
		u.Lines.SetLine(initial)
	}
}

// awaitDevice waits until a client has the device, or has borrowed a session. release must be called if err is nil.
func (p *Port) awaitDevice(ctx context.Context, c *clientConn) (release func(), err error) {
	defer p.waiting.add(c)()

	switch err := p.arbiter.acquire(ctx, c); {
	case c.loan != nil:
		return func() {}, nil
	case err != nil:
		return nil, err
	}
	return p.arbiter.release, nil
}
