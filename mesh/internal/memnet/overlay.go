package memnet

import "net/netip"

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
