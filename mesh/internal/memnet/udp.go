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
	traffic  map[byte]Traffic // the sent datagrams, by their first byte
	lastSent map[netip.AddrPort]time.Time
	silence  map[netip.AddrPort]time.Duration
}

// Silence returns the longest interval in which the endpoint sent nothing to an address. It counts from
// the first datagram to that address until now.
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

// Traffic counts datagrams and their bytes, without IP and UDP headers.
type Traffic struct{ Datagrams, Bytes uint64 }

// SentByType returns the traffic that the endpoint has sent, grouped by the first byte of each datagram.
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

// UDP creates a UDP endpoint with the given address. Like Conn, it replaces an existing one.
func (h *Hub) UDP(addr netip.AddrPort) *UDP {
	return &UDP{
		Conn: h.Conn(UDPAddr(addr)), addr: addr, traffic: make(map[byte]Traffic),
		lastSent: make(map[netip.AddrPort]time.Time), silence: make(map[netip.AddrPort]time.Duration),
	}
}

// LocalAddr returns the endpoint's address.
func (u *UDP) LocalAddr() netip.AddrPort { return u.addr }

// ReadFrom reads the next datagram. It returns its length, its source, the local address that received it,
// and the interface index, which is OverlayLink or 0.
func (u *UDP) ReadFrom(b []byte) (int, netip.AddrPort, netip.Addr, int, error) {
	d, err := u.Conn.receive()
	if err != nil {
		return 0, netip.AddrPort{}, netip.Addr{}, 0, err
	}
	local := u.addr.Addr() // even if the datagram was sent to the router's outside address
	if d.link == OverlayLink {
		local = netip.AddrPort(d.to.(UDPAddr)).Addr()
	}
	return copy(b, d.data), netip.AddrPort(d.from.(UDPAddr)), local, d.link, nil
}

// SetMark sets the socket's mark. With a non-zero mark, datagrams to the primary addresses of other
// endpoints bypass the overlay. Datagrams to overlay addresses always go through the overlay. SetMark
// fails after a call to Unprivileged.
func (u *UDP) SetMark(mark uint32) error {
	if u.unprivileged.Load() {
		return os.ErrPermission
	}
	u.marked.Store(mark != 0)
	return nil
}

// Unprivileged makes later calls to SetMark fail with a permission error.
func (u *UDP) Unprivileged() { u.unprivileged.Store(true) }

// WriteTo sends a datagram. It ignores the local address argument, because the destination determines the
// source address.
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

// SetOverlay gives the endpoint a second address, with the same port, in an overlay network such as
// KubeSpan. The zero Addr removes it. All addresses in the same /64 form one overlay. SetLink, Cut and
// similar methods also accept overlay addresses, because datagrams between those addresses use separate
// links.
//
// As in Talos, a datagram to the primary address of an endpoint in the same overlay also goes through the
// overlay, even if the overlay is down. SetMark prevents that.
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

// throughOverlay returns the route of a datagram, and whether it goes through an overlay. The caller must hold mu.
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

	// No endpoint has this address. If it is in the overlay's range, drop the datagram, as WireGuard does.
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
