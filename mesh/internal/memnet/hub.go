package memnet

import (
	"cmp"
	"math/rand/v2"
	"net"
	"net/netip"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

// Link describes how datagrams travel in one direction between two endpoints. The zero value delivers
// everything immediately.
type Link struct {
	Delay  time.Duration // one-way delay
	Jitter time.Duration // random extra delay, uniform in [0, Jitter); may reorder datagrams
	Loss   float64       // probability in [0, 1] that a datagram is lost
	Twice  float64       // probability in [0, 1] that a datagram arrives twice
	Down   bool          // nothing gets through
	MTU    int           // larger datagrams are lost; if 0, only the hub's Config.MTU applies
}

// Config configures a Hub. The zero value gives links without delay or loss.
type Config struct {
	Link  Link   // the default link for every direction
	Seed  uint64 // the seed for random losses, jitter, duplicates and stalls; default 0
	Queue int    // the maximum number of datagrams queued at one endpoint; default 1024
	MTU   int    // larger datagrams are dropped and counted; default 1500 bytes
}

// Stats counts datagrams since the hub was created.
type Stats struct {
	Sent       uint64 // handed to WriteTo
	Delivered  uint64 // put into a receive queue
	Lost       uint64 // dropped because of a link's Loss, Down or MTU, or by a Line
	NoReceiver uint64 // dropped because no endpoint has the destination address
	Overflow   uint64 // dropped because the receive queue was full
	Oversize   uint64 // dropped because they exceed Config.MTU
	Largest    int    // size of the largest datagram handed to WriteTo, bytes
}

// Hub is the network. It is safe for concurrent use and needs no closing.
type Hub struct {
	cfg Config

	mu      sync.Mutex
	rand    *rand.Rand
	conns   map[any]*Conn            // by the key of the endpoint's address
	routers map[netip.Addr]*router   // by outside address
	overlay map[*Conn]netip.AddrPort // the overlay address of each endpoint that has one
	links   map[direction]Link
	lines   map[any]*Line // by the key of the endpoint that is behind the line
	stats   Stats
	seq     uint64

	stalls    map[any]*stall // by the key of the stalled endpoint
	stallRand *rand.Rand     // separate from rand, so that traffic does not change the length of stalls
}

// direction identifies one direction between two endpoints. from and to are the keys of their addresses.
type direction struct{ from, to any }

// New creates a hub without endpoints.
func New(cfg Config) *Hub {
	endFinalizers()
	cfg.Queue = cmp.Or(cfg.Queue, 1024)
	cfg.MTU = cmp.Or(cfg.MTU, 1500)
	return &Hub{
		cfg:     cfg,
		rand:    rand.New(rand.NewPCG(cfg.Seed, cfg.Seed^0x9e3779b97f4a7c15)),
		conns:   make(map[any]*Conn),
		routers: make(map[netip.Addr]*router),
		overlay: make(map[*Conn]netip.AddrPort),
		links:   make(map[direction]Link),
		lines:   make(map[any]*Line),

		stalls:    make(map[any]*stall),
		stallRand: rand.New(rand.NewPCG(cfg.Seed, 1)),
	}
}

// key returns a map key for an address. Equal addresses have equal keys, even if they are pointers such as
// *net.UDPAddr.
func key(a net.Addr) any {
	switch a.(type) {
	case UDPAddr, NodeAddr:
		return a // these types are comparable values
	}
	return a.Network() + " " + a.String()
}

// Conn creates an endpoint with the given address. Receivers of its datagrams get exactly this value as
// the sender. If an endpoint with an equal address exists, Conn closes and replaces it, as when a process
// restarts.
func (h *Hub) Conn(addr net.Addr) *Conn {
	c := &Conn{hub: h, addr: addr, wake: make(chan struct{}, 1), closed: make(chan struct{}), reset: make(chan struct{})}
	h.mu.Lock()
	old := h.conns[key(addr)]
	h.conns[key(addr)] = c
	delete(h.overlay, old)
	h.mu.Unlock()
	if old != nil {
		old.closeOnce()
	}
	return c
}

// SetLink replaces the default link in both directions between a and b.
func (h *Hub) SetLink(a, b net.Addr, l Link) {
	h.SetDirection(a, b, l)
	h.SetDirection(b, a, l)
}

// SetDirection sets what happens to datagrams from one endpoint to another.
func (h *Hub) SetDirection(from, to net.Addr, l Link) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.links[direction{key(from), key(to)}] = l
}

// Cut takes down every link between the two groups. Datagrams in flight still arrive.
func (h *Hub) Cut(one, other []net.Addr) { h.setDown(one, other, true) }

// Heal brings up every link between the two groups.
func (h *Hub) Heal(one, other []net.Addr) { h.setDown(one, other, false) }

func (h *Hub) setDown(one, other []net.Addr, down bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, a := range one {
		for _, b := range other {
			for _, d := range []direction{{key(a), key(b)}, {key(b), key(a)}} {
				l := h.link(d)
				l.Down = down
				h.links[d] = l
			}
		}
	}
}

// Stats returns the counters.
func (h *Hub) Stats() Stats {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.stats
}

// link returns the Link for a direction. The caller must hold mu.
func (h *Hub) link(d direction) Link {
	if l, ok := h.links[d]; ok {
		return l
	}
	return h.cfg.Link
}

// send transmits a copy of a datagram, or holds it back if its sender is stalled.
func (h *Hub) send(o outgoing) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.hold(o) {
		h.depart(o)
	}
}

// depart routes and transmits a datagram. The caller must hold mu.
func (h *Hub) depart(o outgoing) {
	w := h.deliveryOf(o)
	w.isHeld = o.isHeld
	h.transmit(w, o.to, o.data)
}

// deliveryOf returns the route of a datagram. The caller must hold mu.
func (h *Hub) deliveryOf(o outgoing) delivery {
	to, isUDP := o.to.(UDPAddr)
	if o.udp != nil {
		if w, ok := h.throughOverlay(o.udp, netip.AddrPort(to)); ok {
			return w
		}
	}
	if isUDP && len(h.routers) > 0 {
		return h.route(o.from, to, time.Now())
	}
	return delivery{receiver: h.conns[key(o.to)], source: o.from.addr, direction: direction{key(o.from.addr), key(o.to)}}
}

// delivery describes the route of a datagram.
type delivery struct {
	receiver  *Conn     // nil if no endpoint receives the datagram
	source    net.Addr  // the sender as the receiver sees it
	direction direction // selects the Link that applies
	in        int       // index of the receiver's interface
	isHeld    bool      // a stall of the sender delayed the datagram
}

// transmit drops, delivers or duplicates a datagram, according to its link; mu is held.
func (h *Hub) transmit(w delivery, to net.Addr, p []byte) {
	h.stats.Sent++
	h.stats.Largest = max(h.stats.Largest, len(p))
	if len(p) > h.cfg.MTU {
		h.stats.Oversize++
		return
	}

	l := h.link(w.direction)
	lineDelay, arrives := h.throughLines(w.direction, len(p))
	l.Delay += lineDelay
	isTooLarge := l.MTU > 0 && len(p) > l.MTU
	isBlocked := !arrives || l.Down || isTooLarge
	switch {
	case isBlocked || (l.Loss > 0 && h.rand.Float64() < l.Loss):
		h.stats.Lost++
		return
	case w.receiver == nil:
		h.stats.NoReceiver++
		return
	}

	h.deliver(w, to, l, p)
	if l.Twice > 0 && h.rand.Float64() < l.Twice {
		h.deliver(w, to, l, p)
	}
}

// deliver queues a copy of p; mu is held.
func (h *Hub) deliver(w delivery, to net.Addr, l Link, p []byte) {
	delay := l.Delay
	if l.Jitter > 0 {
		delay += time.Duration(h.rand.Int64N(int64(l.Jitter)))
	}
	h.seq++
	d := datagram{at: time.Now().Add(delay), seq: h.seq, from: w.source, to: to, link: w.in, data: append([]byte(nil), p...)}
	d.isHeld = w.isHeld || h.stalls[key(w.receiver.addr)] != nil
	if w.receiver.enqueue(d, h.cfg.Queue) {
		h.stats.Delivered++
	} else {
		h.stats.Overflow++
	}
}

// remove removes a closed endpoint from the hub, unless a new endpoint has replaced it.
func (h *Hub) remove(c *Conn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.conns[key(c.addr)] == c {
		delete(h.conns, key(c.addr))
	}
	delete(h.overlay, c)
}

// endFinalizers prevents any further finalizer from running in this process. The runtime runs finalizers
// outside every testing/synctest bubble, so they must not use a channel that was created inside a bubble.
// The finalizers of wireguard-go's peers do that, and the runtime then aborts the process.
//
// A single goroutine runs all finalizers of a program (see runtime.SetFinalizer). The finalizer below
// terminates that goroutine.
var endFinalizers = sync.OnceFunc(func() {
	var ended atomic.Bool // not a channel, because a finalizer must not use a bubble's channel
	runtime.SetFinalizer(&[64]byte{}, func(*[64]byte) {
		ended.Store(true)
		runtime.Goexit()
	})
	for !ended.Load() {
		runtime.GC()
	}
})
