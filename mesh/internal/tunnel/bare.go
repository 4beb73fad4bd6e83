package tunnel

import (
	"maps"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/chans"
	"github.com/serialspan/serialspan/mesh/internal/peering"
)

// TypeBare is the first byte of a bare datagram, which is one that bypasses our WireGuard. Two members
// in the same KubeSpan exchange bare datagrams, because KubeSpan already uses WireGuard:
//
//	type 9 ‖ kind (1) ‖ payload
//
// The datagram does not identify or authenticate its sender. We accept it only if it arrived on the
// KubeSpan interface, at our KubeSpan address, from an address and port that were passed to
// SetKubeSpanAddr. KubeSpan allows only one node to use that address.
//
// A program on this host can forge such a datagram. That can disrupt traffic, but cannot inject data,
// because gossip and QUIC authenticate what they receive.
const TypeBare = 9

const bareHeader = 2

// BareSize returns the length of the bare datagram for a payload of Send.
func BareSize(payload int) int { return bareHeader + payload }

// kubeSpanAddr is our interface index and our address in the KubeSpan.
type kubeSpanAddr struct {
	link int
	addr netip.Addr
}

// bare holds the state for sending and receiving bare datagrams. It is safe for concurrent use.
type bare struct {
	local atomic.Pointer[kubeSpanAddr] // nil if this host is not in a KubeSpan
	pool  sync.Pool                    // send buffers, of type *[bareHeader + MaxPayload]byte

	mu      sync.Mutex // serializes changes to members
	members atomic.Pointer[map[netip.AddrPort]identity.NodeID]

	last bareSender // only the socket's reader uses it
}

// bareSender caches the last lookup in members. It is valid until that map is replaced.
type bareSender struct {
	members *map[netip.AddrPort]identity.NodeID
	at      netip.AddrPort
	id      identity.NodeID
}

// sender returns the member at an address. It caches the result, because consecutive datagrams usually
// come from the same member.
func (b *bare) sender(at netip.AddrPort) (identity.NodeID, bool) {
	if members := b.members.Load(); b.last.members != members || b.last.at != at {
		id, known := (*members)[at]
		if !known {
			return id, false
		}
		b.last = bareSender{members, at, id}
	}
	return b.last.id, true
}

func (b *bare) init() {
	b.members.Store(&map[netip.AddrPort]identity.NodeID{})
	b.pool.New = func() any { return new([bareHeader + MaxPayload]byte) }
}

// change applies edit to a copy of the members map, and then replaces the map with the copy.
func (b *bare) change(edit func(map[netip.AddrPort]identity.NodeID)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	next := maps.Clone(*b.members.Load())
	edit(next)
	b.members.Store(&next)
}

// SetKubeSpan sets our interface index and our address in the KubeSpan. Bare datagrams are accepted
// only on that interface and address. The zero Addr disables them. SetKubeSpan also forgets all
// addresses that were set with SetKubeSpanAddr.
func (t *Tunnel) SetKubeSpan(link int, addr netip.Addr) {
	t.bare.change(func(members map[netip.AddrPort]identity.NodeID) { clear(members) })
	if !addr.IsValid() {
		t.bare.local.Store(nil)
		return
	}
	t.bare.local.Store(&kubeSpanAddr{link, addr})
}

// SetKubeSpanAddr sets the KubeSpan address from which a member's bare datagrams are accepted, and
// replaces any previous one. The member must have proved with a probe that it is at that address.
func (t *Tunnel) SetKubeSpanAddr(id identity.NodeID, at netip.AddrPort) {
	if t.HasKubeSpanAddr(id, at) {
		return
	}
	t.bare.change(func(members map[netip.AddrPort]identity.NodeID) {
		maps.DeleteFunc(members, func(_ netip.AddrPort, other identity.NodeID) bool { return other == id })
		members[at] = id
	})
}

// HasKubeSpanAddr reports whether bare datagrams from an address are attributed to the given member.
func (t *Tunnel) HasKubeSpanAddr(id identity.NodeID, at netip.AddrPort) bool {
	return (*t.bare.members.Load())[at] == id
}

// RemoveKubeSpanAddr forgets the address that SetKubeSpanAddr has set for a member.
func (t *Tunnel) RemoveKubeSpanAddr(id identity.NodeID) {
	t.bare.change(func(members map[netip.AddrPort]identity.NodeID) {
		maps.DeleteFunc(members, func(_ netip.AddrPort, other identity.NodeID) bool { return other == id })
	})
}

// kubeSpanRoute returns a peer and its route if the route goes through the KubeSpan. Otherwise it
// returns nil.
func (t *Tunnel) kubeSpanRoute(id identity.NodeID) (*peer, *peering.Route) {
	peer := t.peer(id)
	if peer == nil {
		return nil, nil
	}
	r := peer.route.Load()
	if r == nil || !r.KubeSpan {
		return nil, nil
	}
	return peer, r
}

// sendBare sends one bare datagram, whose payload is head followed by payload.
func (t *Tunnel) sendBare(peer *peer, r *peering.Route, kind byte, head, payload []byte) error {
	if chans.IsClosed(t.ep.closed) {
		return net.ErrClosed
	}
	if len(head)+len(payload) > MaxPayload {
		return ErrTooLong
	}

	buf := t.bare.pool.Get().(*[bareHeader + MaxPayload]byte)
	buf[0], buf[1] = TypeBare, kind
	n := bareHeader + copy(buf[bareHeader:], head)
	n += copy(buf[n:], payload)

	peer.lastSent.Store(int64(t.now()))
	// Send only from our KubeSpan address. If the KubeSpan is gone, the kernel may have another route
	// to the remote address, which is not protected by WireGuard.
	local := t.bare.local.Load()
	if local == nil || t.cfg.Socket.WriteFrom(buf[:n], r.Remote, local.addr) != nil {
		t.stats.SendErrors.Add(1) // treat the error as a lost datagram
	}
	t.bare.pool.Put(buf)
	return nil
}

// receiveBare handles a bare datagram from the socket.
func (t *Tunnel) receiveBare(p []byte, from netip.AddrPort, local netip.Addr, link int) {
	want := t.bare.local.Load()
	isViaKubeSpan := want != nil && link == want.link && local == want.addr
	if !isViaKubeSpan || len(p) < bareHeader {
		t.stats.BareRefused.Add(1)
		return
	}
	id, known := t.bare.sender(from)
	if !known {
		t.stats.BareUnknown.Add(1)
		return
	}
	if peer := t.peer(id); peer != nil {
		peer.noteReceived(t.now())
	} else {
		t.cfg.WantPath(id) // the peer was removed because it was idle, and is now active again
	}
	t.cfg.Deliver(id, p[1], p[bareHeader:])
}

// rekeyAfter is WireGuard's Rekey-After-Time. Session keys stay valid for one minute longer than that
// (white paper, section 6.1).
const rekeyAfter = 2 * time.Minute

// KeepKeys keeps the WireGuard session keys fresh for a peer whose route goes through the KubeSpan.
// Bare datagrams do not renew these keys. Without KeepKeys, a failover would have to wait for a
// handshake, which takes up to two round trips, or more if a packet is lost. Both sides call it at
// least every 30 s.
func (t *Tunnel) KeepKeys(id identity.NodeID) {
	peer, _ := t.kubeSpanRoute(id)
	if peer == nil {
		return
	}
	peer.mu.Lock()
	isDue := peer.initiatedAt.IsZero() || t.now()-peer.initiation.createdAt >= rekeyAfter
	peer.mu.Unlock()
	if isDue {
		t.Initiate(id)
	}
}
