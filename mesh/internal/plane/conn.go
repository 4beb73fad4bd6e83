package plane

import (
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

const (
	// receiveQueue is the maximum number of datagrams that wait for a reader. That is about 300 kB,
	// which is enough for the full window of one session.
	receiveQueue = 256
	maxDatagram  = 1400
)

type datagram struct {
	next *datagram
	from identity.NodeID
	n    int
	buf  [maxDatagram]byte
}

// Conn is the net.PacketConn for one Kind of datagram. It is safe for concurrent use.
type Conn struct {
	plane *Plane
	kind  Kind
	// waitForRoom makes WriteTo block, instead of dropping the datagram, while the send queue is full.
	waitForRoom bool

	pool    sync.Pool
	closed  atomic.Bool
	dropped atomic.Uint64

	// The receive queue uses a condition variable, which costs less per datagram than a select on three
	// channels.
	mu          sync.Mutex // guards the fields below
	changed     sync.Cond  // signalled when a datagram arrives, the deadline changes or passes, or the Conn closes
	first, last *datagram  // head and tail of the receive queue
	queued      int
	// lastSender is the source of the last datagram that was read. ReadFrom reuses it for the same
	// member, which avoids an allocation.
	lastSender     net.Addr
	timer          *time.Timer
	deadlinePassed bool
}

var _ net.PacketConn = (*Conn)(nil)

func newConn(p *Plane, kind Kind, wait bool) *Conn {
	c := &Conn{plane: p, kind: kind, waitForRoom: wait, pool: sync.Pool{New: func() any { return new(datagram) }}}
	c.changed.L = &c.mu
	return c
}

func (c *Conn) deliver(from identity.NodeID, payload []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(payload) > maxDatagram || c.queued == receiveQueue {
		c.dropped.Add(1)
		return
	}
	d := c.pool.Get().(*datagram)
	d.from = from
	d.next = nil
	d.n = copy(d.buf[:], payload)
	c.queued++
	if c.first == nil {
		c.first = d
	} else {
		c.last.next = d
	}
	c.last = d
	c.changed.Signal()
}

// ReadFrom waits for a datagram. It truncates a datagram that is longer than p. It fails with
// net.ErrClosed or os.ErrDeadlineExceeded.
func (c *Conn) ReadFrom(p []byte) (int, net.Addr, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for {
		switch d := c.first; {
		case c.closed.Load():
			return 0, nil, net.ErrClosed
		case c.deadlinePassed:
			return 0, nil, os.ErrDeadlineExceeded
		case d != nil:
			c.first = d.next
			c.queued--
			if id, ok := NodeOf(c.lastSender); !ok || id != d.from {
				c.lastSender = Addr{d.from}
			}
			n := copy(p, d.buf[:d.n])
			c.pool.Put(d)
			return n, c.lastSender, nil
		}

		c.changed.Wait()
	}
}

// WriteTo sends a datagram to a member. The address must be an Addr.
func (c *Conn) WriteTo(p []byte, to net.Addr) (int, error) {
	if c.closed.Load() {
		return 0, net.ErrClosed
	}
	id, ok := NodeOf(to)
	if !ok {
		return 0, fmt.Errorf("send to %s: %w", to, ErrNotMember)
	}
	if err := c.plane.send(id, c.kind, p, c.waitForRoom); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Close makes readers and writers fail with net.ErrClosed.
func (c *Conn) Close() error {
	c.closed.Store(true)
	return c.SetReadDeadline(time.Time{})
}

// LocalAddr returns this host's address on the plane.
func (c *Conn) LocalAddr() net.Addr { return Addr{c.plane.cfg.Self} }

// SetDeadline sets the read deadline. Writes have no deadline.
func (c *Conn) SetDeadline(t time.Time) error { return c.SetReadDeadline(t) }

// SetWriteDeadline does nothing, because a write only ever waits for room in the tunnel's queue.
func (c *Conn) SetWriteDeadline(time.Time) error { return nil }

// SetReadDeadline makes blocked and future reads fail once t has passed. The zero time removes the
// deadline.
func (c *Conn) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.timer != nil {
		c.timer.Stop()
		c.timer = nil
	}

	wait := time.Until(t)
	c.deadlinePassed = !t.IsZero() && wait <= 0
	if !t.IsZero() && wait > 0 {
		var timer *time.Timer
		timer = time.AfterFunc(wait, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.deadlinePassed = c.deadlinePassed || c.timer == timer
			c.changed.Broadcast()
		})
		c.timer = timer
	}

	c.changed.Broadcast()
	return nil
}
