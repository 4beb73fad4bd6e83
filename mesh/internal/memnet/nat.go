package memnet

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"
)

// NAT is a router in front of one endpoint. It accepts datagrams only from addresses and ports to which
// the endpoint has recently sent (address- and port-dependent filtering, RFC 4787 section 5). It silently
// drops all others. nftables' masquerade with connection tracking does the same.
type NAT struct {
	Public netip.Addr // the outside address
	// Symmetric makes each destination see a different source port (address- and port-dependent mapping,
	// RFC 4787 section 4.1). Otherwise all destinations see the same port.
	Symmetric bool
	// Timeout is how long the router remembers a mapping that is not used; default 30 s.
	Timeout time.Duration
	// LAN names a local network, whose endpoints reach each other at their private addresses; default none.
	LAN string
}

// firstPort is the first outside port that a router assigns.
const firstPort = 40000

// defaultTimeout is Linux's timeout for a UDP flow that has had no response.
const defaultTimeout = 30 * time.Second

// router is a NAT in front of one endpoint; the hub's mutex guards it.
type router struct {
	NAT
	inside *UDP
	flows  map[flow]time.Time // when each flow last carried a datagram
	ports  map[netip.AddrPort]uint16
	next   uint16
}

// flow is a pair of an outside port and a remote address that the endpoint has sent to from that port.
type flow struct {
	port   uint16
	remote netip.AddrPort
}

// UDPBehind creates an endpoint with the given private address, behind its own router. Only endpoints on
// the same LAN can send to the private address. SetLink and SetDirection still identify the endpoint by
// its private address.
func (h *Hub) UDPBehind(addr netip.AddrPort, nat NAT) *UDP {
	nat.Timeout = cmp.Or(nat.Timeout, defaultTimeout)
	u := h.UDP(addr)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.routers[nat.Public] = &router{
		NAT: nat, inside: u, flows: make(map[flow]time.Time), ports: make(map[netip.AddrPort]uint16), next: firstPort,
	}
	return u
}

// Forget makes the router of an endpoint forget all flows except those to the given addresses, as if the
// other flows had timed out.
func (h *Hub) Forget(u *UDP, except ...netip.AddrPort) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, r := range h.routers {
		if r.inside == u {
			maps.DeleteFunc(r.flows, func(f flow, _ time.Time) bool { return !slices.Contains(except, f.remote) })
		}
	}
}

// translate returns the source address of an endpoint's datagram as the receiver sees it, and records the
// flow; mu is held.
func (h *Hub) translate(from *Conn, to netip.AddrPort, now time.Time) netip.AddrPort {
	for _, r := range h.routers {
		if r.inside.Conn == from {
			return netip.AddrPortFrom(r.Public, r.out(to, now))
		}
	}
	return netip.AddrPort(from.addr.(UDPAddr))
}

// out returns the outside port for a destination.
func (r *router) out(to netip.AddrPort, now time.Time) uint16 {
	key := to
	if !r.Symmetric {
		key = netip.AddrPort{}
	}
	port, ok := r.ports[key]
	if !ok || !r.alive(port, now) {
		port = r.next
		r.next++
		r.ports[key] = port
	}
	r.flows[flow{port, to}] = now
	return port
}

// alive reports whether an outside port was used within the timeout.
func (r *router) alive(port uint16, now time.Time) (alive bool) {
	for f, at := range r.flows {
		switch {
		case now.Sub(at) >= r.Timeout:
			delete(r.flows, f)
		case f.port == port:
			alive = true
		}
	}
	return alive
}

// in returns the endpoint behind the router, or nil if the router drops the incoming datagram.
func (r *router) in(from, to netip.AddrPort, now time.Time) *Conn {
	f := flow{to.Port(), from}
	at, ok := r.flows[f]
	if !ok || now.Sub(at) >= r.Timeout {
		return nil
	}
	r.flows[f] = now
	return r.inside.Conn
}

// lanOf returns the name of an endpoint's LAN. The caller must hold mu.
func (h *Hub) lanOf(c *Conn) string {
	for _, r := range h.routers {
		if r.inside.Conn == c {
			return r.LAN
		}
	}
	return ""
}

// route returns the route of a datagram in a network with routers. The caller must hold mu.
func (h *Hub) route(from *Conn, to UDPAddr, now time.Time) delivery {
	if lan := h.lanOf(from); lan != "" && lan == h.lanOf(h.conns[key(to)]) {
		return delivery{receiver: h.conns[key(to)], source: from.addr.(UDPAddr), direction: direction{key(from.addr), key(to)}}
	}
	seen := h.translate(from, netip.AddrPort(to), now)
	w := delivery{receiver: h.conns[key(to)], source: UDPAddr(seen), direction: direction{key(from.addr), key(to)}}
	for outside, r := range h.routers {
		switch {
		case outside == netip.AddrPort(to).Addr():
			w.receiver = r.in(seen, netip.AddrPort(to), now)
		case r.inside.addr == netip.AddrPort(to):
			w.receiver = nil // a private address is unreachable from outside its LAN
		}
	}
	if w.receiver != nil {
		w.direction.to = key(w.receiver.addr)
	}
	return w
}
