package streamport

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/internal/uart"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// These constants limit the data that is queued for one client with busy "share". They are in bytes.
const (
	// maxBacklog is a little more than a session's window. After an outage, catchUp raises it.
	maxBacklog = session.DefaultWindow + session.DefaultWindow/4
	// controlSize is the size that a queued control counts as in the backlog.
	controlSize = 256
	// sharedSendBuffer is the size of the socket's send buffer. By default the kernel would buffer megabytes.
	sharedSendBuffer = 64 << 10
)

// sharing serves the clients of a listening socket with busy "share".
type sharing struct {
	port    *Port
	start   func(first *clientConn, g *group) *use.Use
	workers *sync.WaitGroup

	mu      sync.Mutex // also guards the groups and their members
	group   *group     // the current group; nil while there is no Use
	waiting map[*clientConn]waiter
}

// waiter is a client that connected while no client was using the device, and that has not joined the
// group yet.
type waiter struct {
	wake func()        // ends the client's wait in admit
	done chan struct{} // closed when the client has joined or disconnected
}

// group is a set of clients that share one Use, which lasts from the first client's arrival until the
// last one leaves. The group is the Use's Sink. It copies the device's bytes to each member, and never
// blocks on a slow member.
type group struct {
	sharing *sharing
	use     *use.Use
	sending sync.Mutex    // held during each write by a member, so that writes are not interleaved
	next    chan struct{} // closed when a new client is waiting for the Use to end
	done    chan struct{} // closed when the Use has ended
	lowered bool          // DTR and RTS were switched off when the last sender closed; guarded by sending

	members   []*member
	catchUp   catchUp // the initial state of a new member, which gets the rest of the owner's buffer too
	senders   int     // the number of members that may still send
	finishing bool
	awaited   bool // next has been closed
}

// member is a client in a group. A goroutine runs drain while there is a backlog.
type member struct {
	group *group
	conn  *clientConn
	to    link.Sink
	ended func()

	backlog      []piece
	size         int // the bytes in backlog, plus the piece that drain is writing
	catchUp      catchUp
	draining     bool
	isDiscarding bool // nothing more is delivered to the client
}

// piece is one entry of a backlog. It holds either data or, if data is empty, a control.
type piece struct {
	data    []byte
	control session.Control
}

func (p piece) size() int {
	if len(p.data) == 0 {
		return controlSize
	}
	return len(p.data)
}

// canAbsorb reports whether the bytes of next may be appended to p. Controls are never merged.
func (p piece) canAbsorb(next piece) bool {
	return len(next.data) > 0 && len(p.data) > 0 && len(p.data) < session.MaxData
}

func (p *Port) newSharing(ctx context.Context, workers *sync.WaitGroup) *sharing {
	return &sharing{port: p, workers: workers, waiting: map[*clientConn]waiter{}, start: func(first *clientConn, g *group) *use.Use {
		return p.startUse(ctx, workers, first, g, g.end, g.interrupt)
	}}
}

// admit waits until a client may join the group. If the group already has senders, the client may join
// immediately. Otherwise it must first send a byte or stay connected for silentWhenFree, so that a port
// scan does not take the device from another consumer.
func (s *sharing) admit(c *clientConn) error {
	c.LimitSendBuffer(sharedSendBuffer)
	ctx, wake := context.WithTimeout(context.Background(), silentWhenFree)
	defer wake()
	s.mu.Lock()
	if s.group != nil && s.group.senders > 0 {
		s.mu.Unlock()
		return nil
	}
	s.waiting[c] = waiter{wake: wake, done: make(chan struct{})}
	s.mu.Unlock()
	err := c.AwaitUntil(ctx)
	if err != nil {
		s.mu.Lock()
		s.endWaitLocked(c)
		s.mu.Unlock()
	}
	return err
}

func (s *sharing) endWaitLocked(c *clientConn) {
	if w, ok := s.waiting[c]; ok {
		close(w.done)
		delete(s.waiting, c)
	}
}

// join adds a client to the group. The client receives everything that the device sends from now on. If
// the previous group is finishing, join first waits until that group's bytes are delivered. Clients that
// are waiting in admit also join before join returns, so that they receive the reply to this client's
// first bytes.
func (s *sharing) join(c *clientConn, to link.Sink, ended func()) *member {
	s.mu.Lock()
	s.awaitFinishingLocked(c)
	m := s.addMemberLocked(c, to, ended)
	g := m.group
	isFirst := g.senders == 1

	s.endWaitLocked(c)
	others := slices.Collect(maps.Values(s.waiting))
	s.mu.Unlock()

	for _, w := range others {
		w.wake()
		<-w.done
	}
	if isFirst {
		g.updateSenders(false)
	}
	return m
}

// addMemberLocked adds a client to the group, which it starts if there is none. mu is held.
func (s *sharing) addMemberLocked(c *clientConn, to link.Sink, ended func()) *member {
	if s.group == nil {
		g := &group{sharing: s, next: make(chan struct{}), done: make(chan struct{})}
		g.use = s.start(c, g)
		s.group = g
	}

	g := s.group
	m := &member{group: g, conn: c, to: to, ended: ended, catchUp: g.catchUp}
	g.members = append(g.members, m)
	g.senders++
	return m
}

// awaitFinishingLocked waits until no group is finishing. It returns the last one for which it has waited, or nil. mu is
// held, and released during the wait.
func (s *sharing) awaitFinishingLocked(c *clientConn) (finished *group) {
	for g := s.group; g != nil && g.finishing; g = s.group {
		if !g.awaited {
			g.awaited = true
			close(g.next)
		}
		s.mu.Unlock()
		c.waitFor(g.done)
		s.mu.Lock()
		finished = g
	}
	return finished
}

// end disconnects all members. It is called when the Use has ended.
func (g *group) end(error) {
	g.sharing.mu.Lock()
	defer g.sharing.mu.Unlock()
	for _, m := range g.members {
		m.ended()
	}
	g.sharing.group = nil
	close(g.done)
}

// updateSenders tells the Use whether any member may still send. If none may and hangsUp is set, it
// switches DTR and RTS off as the rule asks; hangsUp comes from the last member that could send. The Use
// stays open while that member waits for a reply, so if a new sender joins, updateSenders switches DTR
// and RTS on again.
func (g *group) updateSenders(hangsUp bool) {
	g.sending.Lock()
	defer g.sending.Unlock()
	g.sharing.mu.Lock()
	senders := g.senders
	g.sharing.mu.Unlock()
	switch {
	case senders == 0 && hangsUp:
		g.lowered = hangUp(g.use)
	case senders > 0 && g.lowered:
		g.lowered = false
		g.use.Lines.Control(uart.Opened())
	}
	g.use.SetHalfClosed(senders == 0)
}

// stopSending records that the client will send no more. hangsUp is the value of its clientAccess.hangsUp.
func (m *member) stopSending(hangsUp bool) {
	g := m.group
	g.sharing.mu.Lock()
	g.senders--
	isLast := g.senders == 0
	g.sharing.mu.Unlock()
	if isLast {
		g.updateSenders(hangsUp)
	}
}

// leave removes the member from its group. If it was the last member, leave finishes the Use.
func (m *member) leave() {
	g := m.group
	g.sharing.mu.Lock()
	g.members = slices.DeleteFunc(g.members, func(other *member) bool { return other == m })
	m.isDiscarding = true
	m.backlog = nil
	isLast := len(g.members) == 0
	g.finishing = isLast
	g.sharing.mu.Unlock()
	if isLast {
		g.use.Finish(g.use.HoldTime(), g.next)
	}
}

func (g *group) put(p piece) {
	g.sharing.mu.Lock()
	defer g.sharing.mu.Unlock()
	g.catchUp.noteBytes(len(p.data), 0)
	for _, m := range g.members {
		m.putLocked(p)
	}
}

func (g *group) TryWrite(p []byte) (int, error) { return g.Write(p) }

func (g *group) Write(p []byte) (int, error) {
	if len(p) > 0 {
		g.put(piece{data: p})
	}
	return len(p), nil
}

func (g *group) Apply(_ context.Context, c session.Control) { g.put(piece{control: c}) }

func (g *group) SetWriteDeadline(time.Time) error { return nil }

func (g *group) Purge(uint64) {}

// put delivers bytes to this member only.
func (m *member) put(p []byte) {
	m.group.sharing.mu.Lock()
	defer m.group.sharing.mu.Unlock()
	m.putLocked(piece{data: p})
}

// putLocked writes as much of p as the client accepts without blocking, and adds a copy of the rest to
// the backlog. It disconnects a client whose backlog would exceed its limit.
func (m *member) putLocked(p piece) {
	m.catchUp.noteBytes(len(p.data), m.size)
	if len(p.data) > 0 && !m.draining && !m.isDiscarding {
		n, err := m.to.TryWrite(p.data)
		m.isDiscarding = err != nil // the client's goroutine also gets an error, after reading the client's last bytes
		p.data = p.data[n:]
		if len(p.data) == 0 {
			return
		}
	}

	s, last := m.group.sharing, len(m.backlog)-1
	m.size += p.size()
	switch {
	case m.isDiscarding:
		return
	case m.size > m.catchUp.backlogLimit():
		m.isDiscarding = true
		m.backlog = nil
		s.port.dropped.Add(1)
		s.port.attachment.Log.Info("client cannot keep up with the device, disconnecting it", "address", m.conn.RemoteAddr().String())
		m.ended()
		return
	case last >= 0 && m.backlog[last].canAbsorb(p):
		m.backlog[last].data = append(m.backlog[last].data, p.data...)
	default:
		m.backlog = append(m.backlog, piece{data: slices.Clone(p.data), control: p.control})
	}

	if !m.draining {
		m.draining = true
		s.workers.Go(m.drain)
	}
}

// drain writes the backlog to the client. It returns when the backlog is empty, or when the connection
// is closed.
func (m *member) drain() {
	mu := &m.group.sharing.mu
	mu.Lock()
	defer mu.Unlock()

	for len(m.backlog) > 0 && !m.isDiscarding {
		p := m.backlog[0]
		m.backlog = slices.Delete(m.backlog, 0, 1)
		mu.Unlock()

		var err error
		if len(p.data) > 0 {
			_, err = m.to.Write(p.data)
		} else {
			m.to.Apply(context.Background(), p.control)
		}

		mu.Lock()
		m.size -= p.size()
		m.isDiscarding = m.isDiscarding || err != nil
	}

	m.backlog = nil
	m.draining = false
}

// purge drops the bytes in the backlog, if bits has session.PurgeReceive.
func (m *member) purge(bits uint64) {
	if bits&session.PurgeReceive == 0 {
		return
	}
	m.group.sharing.mu.Lock()
	defer m.group.sharing.mu.Unlock()
	m.backlog = slices.DeleteFunc(m.backlog, func(p piece) bool {
		m.size -= len(p.data)
		return len(p.data) > 0
	})
}
