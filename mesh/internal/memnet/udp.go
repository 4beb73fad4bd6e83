package memnet

import (
	"maps"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// UDP is an endpoint of a Hub with the methods of the node's UDP socket (see
// package underlay), so that a whole node runs on a Hub.
type UDP struct {
	*Conn
	addr netip.AddrPort

	marked, unprivileged atomic.Bool

	mu       sync.Mutex
	traffic  map[byte]Traffic // sent, by first byte
	lastSent map[netip.AddrPort]time.Time
	silence  map[netip.AddrPort]time.Duration
}

// Silence returns the longest time so far without a datagram to an address, since the first
// one.
func (u *UDP) Silence(to netip.AddrPort) time.Duration {
	u.mu.Lock()
	defer u.mu.Unlock()
	if last, ok := u.lastSent[to]; ok {
		return max(u.silence[to], time.Since(last))
	}
	return 0
}

// record notes a datagram for Silence and SentByType.
func (u *UDP) record(b []byte, to netip.AddrPort) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(b) > 0 {
		t := u.traffic[b[0]]
		u.traffic[b[0]] = Traffic{t.Datagrams + 1, t.Bytes + uint64(len(b))}
	}
	now := time.Now()
	if last, ok := u.lastSent[to]; ok {
		u.silence[to] = max(u.silence[to], now.Sub(last))
	}
	u.lastSent[to] = now
}

// Traffic is datagrams and the bytes in them, without IP and UDP headers.
type Traffic struct{ Datagrams, Bytes uint64 }

// SentByType returns what was sent since the endpoint was made, by the first byte of
// the datagrams.
func (u *UDP) SentByType() map[byte]Traffic {
	u.mu.Lock()
	defer u.mu.Unlock()
	return maps.Clone(u.traffic)
}

// UDPAddr is the address of a UDP endpoint on a Hub.
type UDPAddr netip.AddrPort

// Network implements net.Addr.
func (UDPAddr) Network() string { return "udp" }

// String implements net.Addr.
func (a UDPAddr) String() string { return netip.AddrPort(a).String() }

// UDP makes the endpoint with the given address, as Conn does.
func (h *Hub) UDP(addr netip.AddrPort) *UDP {
	return &UDP{
		Conn: h.Conn(UDPAddr(addr)), addr: addr, traffic: make(map[byte]Traffic),
		lastSent: make(map[netip.AddrPort]time.Time), silence: make(map[netip.AddrPort]time.Duration),
	}
}

// LocalAddr returns the endpoint's address.
func (u *UDP) LocalAddr() netip.AddrPort { return u.addr }

// ReadFrom returns the next datagram, its source, the one of our addresses to which it
// came, and the interface: OverlayLink, or 0.
func (u *UDP) ReadFrom(b []byte) (int, netip.AddrPort, netip.Addr, int, error) {
	d, err := u.Conn.receive()
	if err != nil {
		return 0, netip.AddrPort{}, netip.Addr{}, 0, err
	}
	local := u.addr.Addr() // also if it came through a router to the outside address
	if d.link == OverlayLink {
		local = netip.AddrPort(d.to.(UDPAddr)).Addr()
	}
	return copy(b, d.data), netip.AddrPort(d.from.(UDPAddr)), local, d.link, nil
}

// SetMark keeps datagrams to the first addresses of others out of the overlay; with 0
// they go through it again. Datagrams to overlay addresses always do. It fails after
// Unprivileged.
func (u *UDP) SetMark(mark uint32) error {
	if u.unprivileged.Load() {
		return os.ErrPermission
	}
	u.marked.Store(mark != 0)
	return nil
}

// Unprivileged takes away the right to SetMark.
func (u *UDP) Unprivileged() { u.unprivileged.Store(true) }

// WriteTo sends a datagram. It ignores the local address: the destination decides which
// one is used.
func (u *UDP) WriteTo(b []byte, to netip.AddrPort, _ netip.Addr) error {
	if err := u.count(b); err != nil {
		return err
	}
	u.record(b, to)
	u.hub.send(outgoing{from: u.Conn, udp: u, to: UDPAddr(to), data: b})
	return nil
}

// WriteFrom is WriteTo, but fails if the datagram would not leave from local.
func (u *UDP) WriteFrom(b []byte, to netip.AddrPort, local netip.Addr) error {
	if local != u.hub.sourceOf(u, to.Addr()) {
		return u.opError("write", syscall.EADDRNOTAVAIL)
	}
	return u.WriteTo(b, to, local)
}

// OverlayLink is the index of each endpoint's interface in an overlay.
const OverlayLink = 2

// SetOverlay gives the endpoint a second address, with the same port, in an overlay
// network such as KubeSpan; the zero Addr removes it. All addresses of one /64 are one
// overlay. SetLink, Cut and so on take the overlay addresses too: datagrams between
// them have links of their own.
//
// As in Talos, a datagram to the first address of an endpoint in the same overlay goes
// through the overlay too, even if the overlay is dead. SetMark prevents that.
func (u *UDP) SetOverlay(addr netip.Addr) {
	h := u.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if addr.IsValid() {
		h.overlay[u.Conn] = netip.AddrPortFrom(addr, u.addr.Port())
	} else {
		delete(h.overlay, u.Conn)
	}
}

// throughOverlay returns how a datagram travels if it goes through an overlay; mu is held.
func (h *Hub) throughOverlay(u *UDP, to netip.AddrPort) (delivery, bool) {
	own, ok := h.overlay[u.Conn]
	if !ok {
		return delivery{}, false
	}
	network := netip.PrefixFrom(own.Addr(), 64).Masked()
	for other, addr := range h.overlay {
		w := delivery{receiver: other, in: OverlayLink, direction: direction{UDPAddr(own), UDPAddr(addr)}}
		switch {
		case other == u.Conn || !network.Contains(addr.Addr()):
		case addr == to:
			w.source = UDPAddr(own)
			return w, true
		case other.addr == UDPAddr(to) && !u.marked.Load():
			w.source = UDPAddr(u.addr)
			return w, true
		}
	}
	// Nobody has this address. If it is in the overlay, the datagram is dropped, as
	// WireGuard does.
	return delivery{}, network.Contains(to.Addr())
}

// sourceOf returns the address from which the endpoint sends to another address.
func (h *Hub) sourceOf(u *UDP, to netip.Addr) netip.Addr {
	h.mu.Lock()
	defer h.mu.Unlock()
	own, ok := h.overlay[u.Conn]
	if ok && netip.PrefixFrom(own.Addr(), 64).Masked().Contains(to) {
		return own.Addr()
	}
	return u.addr.Addr()
}
