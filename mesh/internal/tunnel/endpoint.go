package tunnel

import (
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.zx2c4.com/wireguard/tun"
)

const (
	// MTU is the maximum size of a packet inside the tunnel, in bytes. It is the default of WireGuard's
	// tools: 1420 bytes plus 80 bytes of overhead make Ethernet's 1500.
	MTU = 1420

	// MaxPayload is the maximum payload length for Send, in bytes. It excludes the kind byte.
	MaxPayload = MTU - fullHeader

	// sendQueue is the capacity of the packet queue between Send and wireguard-go.
	sendQueue = 256

	// drain checks the queues every drainPoll, for at most drainTimeout.
	drainPoll, drainTimeout = time.Millisecond, 100 * time.Millisecond
)

// WireSize returns the maximum length of the WireGuard message for a payload of Send. For example, 1200
// bytes become 1296: 49 bytes of inner headers, 15 bytes of padding to a multiple of 16, and 32 bytes for
// WireGuard's header and tag.
//
// A compact header makes the message up to 32 bytes shorter. Limits and MTU probes must not count on
// that, because the first packets after a restart have the full header.
func WireSize(payload int) int { return messageSize(fullHeader + payload) }

// messageSize returns the length of the WireGuard message for a packet (white paper, section 5.4.6).
func messageSize(packet int) int {
	const block = 16
	return minTransport + min((packet+block-1)/block*block, MTU)
}

type packet struct {
	n   int
	buf [MTU]byte
}

// endpoint is the tun.Device that wireguard-go reads from and writes to.
type endpoint struct {
	self    meshAddr
	deliver func(datagram)
	stats   *Stats

	// These count the messages inside wireguard-go. Inbound ones travel from the socket to Write, and
	// outbound ones from Read to the socket.
	inbound, outbound *backlog

	out    chan *packet
	events chan tun.Event
	closed chan struct{}
	once   sync.Once
	pool   sync.Pool
}

func newEndpoint(self meshAddr, stats *Stats, deliver func(datagram)) *endpoint {
	return &endpoint{
		self:     self,
		deliver:  deliver,
		stats:    stats,
		out:      make(chan *packet, sendQueue),
		inbound:  newBacklog(),
		outbound: newBacklog(),
		events:   make(chan tun.Event, 1),
		closed:   make(chan struct{}),
		pool:     sync.Pool{New: func() any { return new(packet) }},
	}
}

// build creates a packet of a kind for a peer. Its payload is head followed by payload.
func (e *endpoint) build(to *peer, kind byte, head, payload []byte) *packet {
	size := len(head) + len(payload)
	header := to.headerLen(size)

	p := e.pool.Get().(*packet)
	p.n = header + size
	copy(p.buf[header:], head)
	copy(p.buf[header+len(head):], payload)

	if header == compactHeader {
		putCompactHeader(p.buf[:p.n], e.self, to.addr, kind)
	} else {
		putFullHeader(p.buf[:p.n], e.self, to.addr, kind)
	}
	return p
}

// send queues a packet. It blocks while the queue is full.
func (e *endpoint) send(p *packet) error {
	select {
	case e.out <- p:
		return nil
	case <-e.closed:
		return net.ErrClosed
	}
}

// trySend queues a packet, or drops and counts it if the queue is full.
func (e *endpoint) trySend(p *packet) {
	select {
	case e.out <- p:
	default:
		e.pool.Put(p)
		e.stats.SendQueueFull.Add(1)
	}
}

// drain waits until the queued packets have been sent. The last ones close this host's connections. A peer that misses
// its packet takes the stop for an outage, and searches for this host at the highest rate.
func (e *endpoint) drain() {
	for range drainTimeout / drainPoll {
		time.Sleep(drainPoll)
		if len(e.out) == 0 && len(e.outbound.slots) == 0 {
			return
		}
	}
}

// Read implements tun.Device.
func (e *endpoint) Read(bufs [][]byte, sizes []int, offset int) (int, error) {
	select {
	case p := <-e.out:
		e.outbound.add()
		sizes[0] = copy(bufs[0][offset:], p.buf[:p.n])
		e.pool.Put(p)
		return 1, nil
	case <-e.closed:
		return 0, os.ErrClosed
	}
}

// Write implements tun.Device. wireguard-go calls it with decrypted packets, and has
// checked that each source address belongs to the sender (allowed IPs).
func (e *endpoint) Write(bufs [][]byte, offset int) (int, error) {
	for _, buf := range bufs {
		e.inbound.done()
		if d, ok := parsePacket(buf[offset:], e.self); ok {
			e.deliver(d)
		}
	}
	return len(bufs), nil
}

func (e *endpoint) File() *os.File           { return nil }
func (e *endpoint) MTU() (int, error)        { return MTU, nil }
func (e *endpoint) Name() (string, error)    { return "serialspan", nil }
func (e *endpoint) Events() <-chan tun.Event { return e.events }
func (e *endpoint) BatchSize() int           { return 1 }

// Close implements tun.Device.
func (e *endpoint) Close() error {
	e.once.Do(func() {
		close(e.closed)
		close(e.events)
	})
	return nil
}

// Stats counts the messages that the tunnel has dropped or repeated. The counters never decrease.
type Stats struct {
	SendQueueFull   atomic.Uint64 // packets dropped because the send queue or the pacer was full
	NoRoute         atomic.Uint64 // datagrams dropped because the member had no path
	SendErrors      atomic.Uint64 // datagrams that could not be sent
	Strangers       atomic.Uint64 // WireGuard messages that are not for us, or come from an unknown address
	BareRefused     atomic.Uint64 // bare datagrams that did not arrive at our KubeSpan interface and address
	BareUnknown     atomic.Uint64 // bare datagrams from a KubeSpan address that belongs to no member
	CookiesMet      atomic.Uint64 // unnecessary cookie replies that the bind handled locally
	Repeats         atomic.Uint64 // handshake initiations that were sent again
	AnsweredRepeats atomic.Uint64 // repeated initiations that got the cached response
}
