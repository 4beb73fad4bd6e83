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

// Link is how datagrams travel in one direction between two endpoints. The
// zero value delivers everything at once.
type Link struct {
	Delay  time.Duration // one way
	Jitter time.Duration // added to Delay, uniform in [0, Jitter); reorders
	Loss   float64       // probability in [0, 1] that a datagram is lost
	Twice  float64       // probability in [0, 1] that it arrives twice
	Down   bool          // nothing gets through
	MTU    int           // larger datagrams are lost; 0: only the hub's Config.MTU counts
}

// Config sets up a Hub. The zero value works: ideal links.
type Config struct {
	Link  Link   // default of every direction
	Seed  uint64 // of random losses, jitter, duplicates and stalls; default 0
	Queue int    // datagrams that wait at one endpoint; default 1024
	MTU   int    // larger datagrams are dropped and counted; default 1500 bytes
}

// Stats counts datagrams since the hub was made.
type Stats struct {
	Sent       uint64 // handed to WriteTo
	Delivered  uint64 // put into a receive queue
	Lost       uint64 // by Loss, Down or the MTU of a link, or on a Line
	NoReceiver uint64 // no endpoint has that address
	Overflow   uint64 // receive queue full
	Oversize   uint64 // larger than the MTU
	Largest    int    // size of the largest datagram handed to WriteTo, bytes
}

// Hub is the network. It is safe for concurrent use and needs no closing.
type Hub struct {
	cfg Config

	mu      sync.Mutex
	rand    *rand.Rand
	conns   map[any]*Conn            // by key
	routers map[netip.Addr]*router   // by outside address
	overlay map[*Conn]netip.AddrPort // second addresses
	links   map[direction]Link
	lines   map[any]*Line // by the key of the endpoint behind each
	stats   Stats
	seq     uint64

	stalls    map[any]*stall // by the key of the stalled endpoint
	stallRand *rand.Rand     // apart from rand, so that traffic does not change the stalls
}

// direction is from one endpoint to another; both by the key of their address.
type direction struct{ from, to any }

// New makes a hub without endpoints.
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

// key returns a map key for an address. Equal addresses have equal keys, also if they are
// pointers such as *net.UDPAddr.
func key(a net.Addr) any {
	switch a.(type) {
	case UDPAddr, NodeAddr:
		return a // values themselves
	}
	return a.Network() + " " + a.String()
}

// Conn makes the endpoint with the given address. Receivers of its datagrams get this very
// value as the sender. If there is an endpoint with an equal address, Conn closes and
// replaces it, as when a process restarts.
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

// SetLink sets both directions between a and b, in place of the default.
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

// Cut takes down every link between the two groups. Datagrams that are under way still
// arrive.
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

// link returns the link of a direction; mu is held.
func (h *Hub) link(d direction) Link {
	if l, ok := h.links[d]; ok {
		return l
	}
	return h.cfg.Link
}

// send copies a datagram and queues it at its receiver, holds it, or loses it.
func (h *Hub) send(o outgoing) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.hold(o) {
		h.depart(o)
	}
}

// depart puts a datagram on its way; mu is held.
func (h *Hub) depart(o outgoing) {
	w := h.deliveryOf(o)
	w.isHeld = o.isHeld
	h.transmit(w, o.to, o.data)
}

// deliveryOf returns how a datagram travels; mu is held.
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

// delivery says how a datagram travels.
type delivery struct {
	receiver  *Conn     // nil: nobody gets it
	source    net.Addr  // the sender as the receiver sees it
	direction direction // whose link it takes
	in        int       // index of the receiver's interface
	isHeld    bool      // a stall of the sender has held it
}

// transmit loses a datagram or delivers it, as its link says; mu is held.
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

// remove forgets a closed endpoint unless another has taken its address.
func (h *Hub) remove(c *Conn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.conns[key(c.addr)] == c {
		delete(h.conns, key(c.addr))
	}
	delete(h.overlay, c)
}

// endFinalizers makes sure that no finalizer runs in this process any more. The runtime runs
// them outside every bubble of testing/synctest, where they may not touch a channel that was
// made inside one. Those of wireguard-go's peers do, and the runtime then ends the process.
//
// One goroutine runs all finalizers of a program (runtime.SetFinalizer), and the one here
// ends it.
var endFinalizers = sync.OnceFunc(func() {
	var ended atomic.Bool // no channel, for the same reason
	runtime.SetFinalizer(&[64]byte{}, func(*[64]byte) {
		ended.Store(true)
		runtime.Goexit()
	})
	for !ended.Load() {
		runtime.GC()
	}
})
