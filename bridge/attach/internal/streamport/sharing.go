package streamport

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/link"
	"github.com/serialspan/serialspan/bridge/internal/uart"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// Limits of what waits for one client with busy "share", in bytes.
const (
	// maxBacklog has room for what a session delivers at once after an outage, and a little more.
	maxBacklog = session.DefaultWindow + session.DefaultWindow/4
	// controlSize is what a control counts for in the backlog.
	controlSize = 256
	// sharedSendBuffer is the socket's buffer. Left to itself, the kernel keeps megabytes.
	sharedSendBuffer = 64 << 10
)

// sharing serves the clients of a listener with busy "share".
type sharing struct {
	port    *Port
	start   func(first *clientConn, to link.Sink, ended func(error)) *use.Use
	workers *sync.WaitGroup

	mu      sync.Mutex // also guards the groups and their members
	group   *group     // nil: there is no use
	waiting map[*clientConn]waiter
}

// waiter is a client that has come while the device was not open, and has not joined yet.
type waiter struct {
	wake func()        // ends its wait in admit
	done chan struct{} // closed when it has joined or left
}

// group is one use, from the first client to the last. As the use's Sink it copies the bytes to
// its members, and never waits for one.
type group struct {
	sharing *sharing
	use     *use.Use
	sending sync.Mutex    // held for one write of a member, so that it stays in one piece
	next    chan struct{} // closed when a client waits for the end of the use
	done    chan struct{} // closed at the end of the use
	lowered bool          // the last sender's close has switched DTR and RTS off; sending guards it

	members   []*member
	senders   int // members that may still send
	finishing bool
	awaited   bool // next is closed
}

// member is a client in a group. A goroutine runs drain while there is a backlog.
type member struct {
	group   *group
	address string
	to      link.Sink
	ended   func()

	backlog      []piece
	size         int // of backlog, and of the piece that drain writes
	draining     bool
	isDiscarding bool // it gets nothing any more
}

// piece is bytes, or a control if there are none.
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
	return &sharing{port: p, workers: workers, waiting: map[*clientConn]waiter{}, start: func(first *clientConn, to link.Sink, ended func(error)) *use.Use {
		return p.startUse(ctx, workers, first, to, ended)
	}}
}

// admit waits until a client may join. Only the client that would open the device has to send or to
// stay for a moment, so that a port scan takes the device from nobody.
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

// join adds a client, which gets what the device sends from now on. If the last client before has
// left, join waits until its bytes are delivered. The clients that wait in admit join before it
// returns, so they get the reply to this client's first bytes.
func (s *sharing) join(c *clientConn, to link.Sink, ended func()) *member {
	s.mu.Lock()
	for g := s.group; g != nil && g.finishing; g = s.group {
		if !g.awaited {
			g.awaited = true
			close(g.next)
		}
		s.mu.Unlock()
		<-g.done
		s.mu.Lock()
	}
	if s.group == nil {
		g := &group{sharing: s, next: make(chan struct{}), done: make(chan struct{})}
		g.use = s.start(c, g, g.end)
		s.group = g
	}
	g := s.group
	m := &member{group: g, address: c.RemoteAddr().String(), to: to, ended: ended}
	g.members = append(g.members, m)
	g.senders++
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

// end closes all members, since the use is over.
func (g *group) end(error) {
	g.sharing.mu.Lock()
	defer g.sharing.mu.Unlock()
	for _, m := range g.members {
		m.ended()
	}
	g.sharing.group = nil
	close(g.done)
}

// updateSenders tells the use whether any member may still send. hangsUp is that of the last member that
// could. The use outlasts that member by the wait for a reply, so the next one must raise DTR and RTS again.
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
		g.use.Control(uart.Opened())
	}
	g.use.SetListening(senders == 0)
}

// stopSending notes that the client has closed. hangsUp is that of its clientAccess.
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

// leave removes the member. The last one ends the use.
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

// put gives bytes to this member only.
func (m *member) put(p []byte) {
	m.group.sharing.mu.Lock()
	defer m.group.sharing.mu.Unlock()
	m.putLocked(piece{data: p})
}

// putLocked gives the client what it has room for, and keeps a copy of the rest. It closes a client
// whose backlog would be too large.
func (m *member) putLocked(p piece) {
	if len(p.data) > 0 && !m.draining && !m.isDiscarding {
		n, err := m.to.TryWrite(p.data)
		m.isDiscarding = err != nil // its goroutine gets an error too, after the client's last bytes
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
	case m.size > maxBacklog:
		m.isDiscarding = true
		m.backlog = nil
		s.port.dropped.Add(1)
		s.port.attachment.Log.Info("client cannot keep up with the device, disconnecting it", "address", m.address)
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

// drain writes the backlog to the client. Closing the client ends it.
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
