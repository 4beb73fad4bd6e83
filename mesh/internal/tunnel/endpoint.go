package tunnel

import (
	"encoding/binary"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"

	"golang.zx2c4.com/wireguard/tun"
)

const (
	// MTU is the maximum size of a packet inside the tunnel, in bytes. It is the default of WireGuard's
	// tools: 1420 bytes plus 80 bytes of overhead make Ethernet's 1500.
	MTU = 1420

	ipv6HeaderLen = 40
	udpHeaderLen  = 8
	innerHeader   = ipv6HeaderLen + udpHeaderLen
	innerPort     = 51821
	protocolUDP   = 17

	// MaxPayload is the maximum payload length for Send, in bytes. It excludes the kind byte.
	MaxPayload = MTU - innerHeader - 1

	// sendQueue is the capacity of the packet queue between Send and wireguard-go.
	sendQueue = 256
)

// WireSize returns the length of the WireGuard message for a payload of Send (white paper, section
// 5.4.6). For example, 1200 bytes become 1296: 49 bytes of inner headers, 15 bytes of padding to a
// multiple of 16, and 32 bytes for WireGuard's header and tag.
func WireSize(payload int) int {
	const block = 16
	inside := innerHeader + 1 + payload
	return minTransport + min((inside+block-1)/block*block, MTU)
}

type packet struct {
	n   int
	buf [MTU]byte
}

// endpoint is the tun.Device that wireguard-go reads from and writes to.
type endpoint struct {
	self    netip.Addr
	deliver func(from [8]byte, kind byte, payload []byte)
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

func newEndpoint(self netip.Addr, stats *Stats, deliver func(from [8]byte, kind byte, payload []byte)) *endpoint {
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

// build creates an IPv6/UDP packet (RFC 8200, RFC 768) that contains kind, head and payload, in that
// order.
func (e *endpoint) build(to netip.Addr, kind byte, head, payload []byte) *packet {
	p := e.pool.Get().(*packet)
	udpLen := udpHeaderLen + 1 + len(head) + len(payload)
	p.n = ipv6HeaderLen + udpLen

	h := p.buf[:innerHeader+1]
	clear(h)
	h[0] = 6 << 4
	binary.BigEndian.PutUint16(h[4:], uint16(udpLen))
	h[6] = protocolUDP
	h[7] = 64
	src, dst := e.self.As16(), to.As16()
	copy(h[8:24], src[:])
	copy(h[24:40], dst[:])

	binary.BigEndian.PutUint16(h[40:], innerPort)
	binary.BigEndian.PutUint16(h[42:], innerPort)
	binary.BigEndian.PutUint16(h[44:], uint16(udpLen))

	h[innerHeader] = kind
	n := copy(p.buf[innerHeader+1:], head)
	copy(p.buf[innerHeader+1+n:], payload)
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
		b := buf[offset:]
		if !e.valid(b) {
			continue
		}
		e.deliver([8]byte(b[16:24]), b[innerHeader], b[innerHeader+1:])
	}
	return len(bufs), nil
}

func (e *endpoint) valid(b []byte) bool {
	if len(b) < innerHeader+1 || b[0]>>4 != 6 || b[6] != protocolUDP {
		return false
	}
	payload := int(binary.BigEndian.Uint16(b[4:]))
	return payload == len(b)-ipv6HeaderLen &&
		int(binary.BigEndian.Uint16(b[44:])) == payload &&
		netip.AddrFrom16([16]byte(b[24:40])) == e.self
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
