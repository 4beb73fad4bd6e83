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
	"github.com/serialspan/serialspan/mesh/peering"
)

// TypeBare is the first byte of a bare datagram. Two members of one KubeSpan exchange
// these without our WireGuard, because KubeSpan is WireGuard already:
//
//	type 9 ‖ kind (1) ‖ payload
//
// Nothing in it names or proves the sender. It is accepted only if it came by the
// KubeSpan's interface, to our address there, from an address and port that
// SetKubeSpanAddr has set: the KubeSpan lets only one node use that address. A program
// on this host can forge such a datagram to this host. That can disturb but not
// deceive: gossip and QUIC authenticate what they receive.
const TypeBare = 9

const bareHeader = 2

// BareSize returns the length of the bare datagram for a payload of Send.
func BareSize(payload int) int { return bareHeader + payload }

// kubeSpanAddr is our interface (its index) and address in the KubeSpan.
type kubeSpanAddr struct {
	link int
	addr netip.Addr
}

// bare is the state of the bare datagrams. It is safe for concurrent use.
type bare struct {
	local atomic.Pointer[kubeSpanAddr] // nil: we are in no KubeSpan
	pool  sync.Pool                    // *[bareHeader + MaxPayload]byte

	mu      sync.Mutex // held by those who change members
	members atomic.Pointer[map[netip.AddrPort]identity.NodeID]

	last bareSender // only the socket's reader uses it
}

// bareSender caches the last lookup in members. It is valid until that map is replaced.
type bareSender struct {
	members *map[netip.AddrPort]identity.NodeID
	at      netip.AddrPort
	id      identity.NodeID
}

// sender returns the member at an address. Most datagrams come from the same member as the one before.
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

// change replaces the map of members by a changed copy.
func (b *bare) change(edit func(map[netip.AddrPort]identity.NodeID)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	next := maps.Clone(*b.members.Load())
	edit(next)
	b.members.Store(&next)
}

// SetKubeSpan sets our interface (its index) and address in the KubeSpan. Bare datagrams
// are accepted there only; with the zero Addr nowhere. It forgets all addresses from
// SetKubeSpanAddr.
func (t *Tunnel) SetKubeSpan(link int, addr netip.Addr) {
	t.bare.change(func(members map[netip.AddrPort]identity.NodeID) { clear(members) })
	if !addr.IsValid() {
		t.bare.local.Store(nil)
		return
	}
	t.bare.local.Store(&kubeSpanAddr{link, addr})
}

// SetKubeSpanAddr sets the one address in the KubeSpan from which bare datagrams come
// from a member. The member must have proved by a probe that it is there.
func (t *Tunnel) SetKubeSpanAddr(id identity.NodeID, at netip.AddrPort) {
	if t.HasKubeSpanAddr(id, at) {
		return
	}
	t.bare.change(func(members map[netip.AddrPort]identity.NodeID) {
		maps.DeleteFunc(members, func(_ netip.AddrPort, other identity.NodeID) bool { return other == id })
		members[at] = id
	})
}

// HasKubeSpanAddr reports whether bare datagrams from an address are accepted as a member's.
func (t *Tunnel) HasKubeSpanAddr(id identity.NodeID, at netip.AddrPort) bool {
	return (*t.bare.members.Load())[at] == id
}

// RemoveKubeSpanAddr forgets the address that SetKubeSpanAddr has set for a member.
func (t *Tunnel) RemoveKubeSpanAddr(id identity.NodeID) {
	t.bare.change(func(members map[netip.AddrPort]identity.NodeID) {
		maps.DeleteFunc(members, func(_ netip.AddrPort, other identity.NodeID) bool { return other == id })
	})
}

// kubeSpanRoute returns a peer and its route if that leads through the KubeSpan; else
// nil.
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

// sendBare sends one bare datagram; its payload is head ‖ payload.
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
	// Only from our address in the KubeSpan: if the KubeSpan is gone, the kernel may
	// know a way to the remote address outside of it, without any WireGuard.
	local := t.bare.local.Load()
	if local == nil || t.cfg.Socket.WriteFrom(buf[:n], r.Remote, local.addr) != nil {
		t.stats.SendErrors.Add(1) // lost, as on any network
	}
	t.bare.pool.Put(buf)
	return nil
}

// receiveBare takes a bare datagram from the socket.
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
		t.cfg.WantPath(id) // it was removed as an idle peer, and is in use again
	}
	t.cfg.Deliver(id, p[1], p[bareHeader:])
}

// rekeyAfter is WireGuard's Rekey-After-Time. Its keys work for a minute longer (white paper, section 6.1).
const rekeyAfter = 2 * time.Minute

// KeepKeys keeps WireGuard ready for a peer whose route is the KubeSpan. Bare datagrams renew no keys, so a
// failover would otherwise wait for a handshake: up to two round trips, and more if a packet is lost.
// Both sides call it at least every 30 s.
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
