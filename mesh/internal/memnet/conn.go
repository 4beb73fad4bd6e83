package memnet

import (
	"cmp"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/chans"
)

// Conn is an endpoint of a Hub and satisfies net.PacketConn. It is safe for
// concurrent use. ReadFrom is unblocked by a datagram, the read deadline and
// Close; WriteTo never blocks.
type Conn struct {
	hub    *Hub
	addr   net.Addr
	wake   chan struct{} // signals that the queue has changed; capacity 1
	closed chan struct{}
	once   sync.Once // closes closed

	sent, sentBytes atomic.Uint64

	mu       sync.Mutex
	queue    []datagram // sorted with byArrival
	held     int        // the number of datagrams in queue with isHeld set
	deadline time.Time
	reset    chan struct{} // closed and replaced when the deadline changes
}

var _ net.PacketConn = (*Conn)(nil)

type datagram struct {
	at       time.Time
	seq      uint64
	from, to net.Addr
	link     int // index of the receiver's interface
	data     []byte
	isHeld   bool // a stall delayed the datagram, so it does not count towards the queue's limit
}

// enqueue reports false if the queue is full or the endpoint is closed.
func (c *Conn) enqueue(d datagram, limit int) bool {
	if chans.IsClosed(c.closed) {
		return false
	}
	c.mu.Lock()
	if d.isHeld {
		c.held++
	} else if len(c.queue)-c.held >= limit {
		c.mu.Unlock()
		return false
	}
	at, _ := slices.BinarySearchFunc(c.queue, d, byArrival)
	c.queue = slices.Insert(c.queue, at, d)
	c.mu.Unlock()
	chans.Signal(c.wake)
	return true
}

// ReadFrom returns the next datagram that is due, truncated to len(p) bytes, and the address of its
// sender. It returns os.ErrDeadlineExceeded after the read deadline, and net.ErrClosed after Close.
func (c *Conn) ReadFrom(p []byte) (int, net.Addr, error) {
	d, err := c.receive()
	return copy(p, d.data), d.from, err
}

// receive waits for the next datagram.
func (c *Conn) receive() (datagram, error) {
	for {
		if chans.IsClosed(c.closed) {
			return datagram{}, c.opError("read", net.ErrClosed)
		}

		now, stallEnd := time.Now(), c.hub.stallEnd(c.addr)
		c.mu.Lock()
		deadline, reset := c.deadline, c.reset
		if !deadline.IsZero() && !now.Before(deadline) {
			c.mu.Unlock()
			return datagram{}, c.opError("read", os.ErrDeadlineExceeded)
		}

		var next time.Time
		if len(c.queue) > 0 {
			next = c.queue[0].at
			if stallEnd.After(next) {
				next = stallEnd
			}
			if !next.After(now) {
				d := c.queue[0]
				c.queue[0] = datagram{} // releases the data
				c.queue = c.queue[1:]
				if d.isHeld {
					c.held--
				}
				more := len(c.queue) > 0
				c.mu.Unlock()
				if more {
					chans.Signal(c.wake) // for another reader
				}
				return d, nil
			}
		}
		c.mu.Unlock()

		c.wait(now, next, deadline, reset)
	}
}

// wait blocks until the reader should check the queue again: the next datagram is due, the deadline has
// passed or changed, the queue has changed, or c is closed.
func (c *Conn) wait(now, next, deadline time.Time, reset <-chan struct{}) {
	until := next
	if until.IsZero() || (!deadline.IsZero() && deadline.Before(until)) {
		until = deadline
	}
	var due <-chan time.Time
	if !until.IsZero() {
		t := time.NewTimer(until.Sub(now))
		defer t.Stop()
		due = t.C
	}
	select {
	case <-c.wake:
	case <-due:
	case <-reset:
	case <-c.closed:
	}
}

// WriteTo sends p to addr. A lost datagram is not an error.
func (c *Conn) WriteTo(p []byte, addr net.Addr) (int, error) {
	if err := c.count(p); err != nil {
		return 0, err
	}
	c.hub.send(outgoing{from: c, to: addr, data: p})
	return len(p), nil
}

// count adds a sent datagram to the counters. It fails if the endpoint is closed.
func (c *Conn) count(p []byte) error {
	if chans.IsClosed(c.closed) {
		return c.opError("write", net.ErrClosed)
	}
	c.sent.Add(1)
	c.sentBytes.Add(uint64(len(p)))
	return nil
}

// Sent returns how many datagrams were handed to WriteTo, and their bytes.
func (c *Conn) Sent() (datagrams, bytes uint64) { return c.sent.Load(), c.sentBytes.Load() }

// Close removes the endpoint from the hub and unblocks readers. Datagrams in its queue are
// lost. A second Close returns net.ErrClosed.
func (c *Conn) Close() error {
	if !c.closeOnce() {
		return c.opError("close", net.ErrClosed)
	}
	c.hub.remove(c)
	return nil
}

func (c *Conn) closeOnce() (first bool) {
	c.once.Do(func() {
		close(c.closed)
		first = true
	})
	return first
}

// LocalAddr returns the address given to Hub.Conn.
func (c *Conn) LocalAddr() net.Addr { return c.addr }

// SetDeadline sets the read deadline; writes never block.
func (c *Conn) SetDeadline(t time.Time) error { return c.SetReadDeadline(t) }

// SetReadDeadline applies to blocked and future reads. The zero time means no deadline.
func (c *Conn) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	c.deadline = t
	close(c.reset)
	c.reset = make(chan struct{})
	c.mu.Unlock()
	return nil
}

// SetWriteDeadline does nothing: writes never block.
func (c *Conn) SetWriteDeadline(time.Time) error { return nil }

func (c *Conn) opError(op string, err error) error {
	return &net.OpError{Op: op, Net: "mem", Source: c.addr, Err: err}
}

// NodeAddr is a net.Addr that holds a NodeID, like the addresses of package plane. It is comparable.
type NodeAddr struct{ ID identity.NodeID }

// Network returns "serialspan".
func (NodeAddr) Network() string { return "serialspan" }

// String returns the NodeID's text.
func (a NodeAddr) String() string { return a.ID.String() }

// AddrOf returns the NodeAddr of a member.
func AddrOf(id identity.NodeID) net.Addr { return NodeAddr{id} }

// NodeOf returns the NodeID in a, and whether a is a NodeAddr.
func NodeOf(a net.Addr) (identity.NodeID, bool) {
	n, ok := a.(NodeAddr)
	return n.ID, ok
}

// byArrival orders datagrams by the time of arrival, and then by the order of sending.
func byArrival(a, b datagram) int { return cmp.Or(a.at.Compare(b.at), cmp.Compare(a.seq, b.seq)) }
