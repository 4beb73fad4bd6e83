// Package plane carries datagrams between members, independently of the path that they take. It
// provides one net.PacketConn for gossip and one for QUIC. Both use NodeIDs as addresses.
//
// Every datagram begins with a kind byte, which distinguishes gossip, QUIC and relayed packets. Their
// content is not enough for that: memberlist's labelled packets begin with the byte 244, which is also
// a valid QUIC long header. The kind is in the lower three bits.
//
//	kind 1  gossip  memberlist packets, at most 1150 bytes
//	kind 2  quic    QUIC packets, at most 1200 bytes
//	kind 3  relay   sender to relay: NodeID of the receiver (16) ‖ message
//	kind 4  relayed relay to receiver: NodeID of the sender (16) ‖ message
//
// Receivers drop other kinds. Kind 7 never reaches this package. Package tunnel uses it for the two
// halves of a long datagram, and reassembles them into a datagram with its own kind byte.
//
// In kinds 3 and 4, the message is the datagram that would otherwise be sent on the UDP socket: a
// WireGuard message or a probe. A QUIC packet of 1200 bytes becomes a WireGuard message of up to 1296
// bytes, or 1313 with the relay header. A relay forwards only kind 3, and changes it to kind 4. A
// message therefore passes through at most one relay.
//
// In gossip and QUIC datagrams, the upper five bits hold a sequence number, if the receiver has
// announced in a probe that it supports them. The first number is 0, and the following ones cycle from
// 1 to 31. The receiver counts the gaps, and reports the loss rate to the sender. If that rate is about
// 1 % or more, the sender repeats small QUIC packets that carry data, up to repeatRate. It
// sends one repeat less if the report says that the loss is light: below 3 %, and without bursts. Only
// the receiver can see bursts, so a receiver that never says so gets all repeats.
//
// The plane starts no goroutines, apart from the timers for these repeats. It may lose datagrams. If a
// reader's queue is full, the plane drops and counts new datagrams, because Deliver runs on the
// tunnel's goroutines and must not block.
package plane

import (
	"errors"
	"net"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// Kind is the first byte of every datagram between members. The values are part of the wire format: add
// new ones, but never change existing ones.
type Kind byte

// The kinds of datagram.
const (
	Gossip Kind = 1
	QUIC   Kind = 2
	// Relay asks the receiver to forward a message.
	Relay Kind = 3
	// Relayed carries a message that a relay has forwarded.
	Relayed Kind = 4
)

// Addr is the address of a member on the plane. It is comparable.
type Addr struct{ ID identity.NodeID }

// Network implements net.Addr.
func (Addr) Network() string { return "serialspan" }

// String implements net.Addr. It returns the NodeID as text.
func (a Addr) String() string {
	last := lastText.Load()
	if last == nil || last.addr != a {
		last = &addrText{a, a.ID.String()}
		lastText.Store(last)
	}
	return last.text
}

// lastText caches the last result of String. quic-go calls String twice for each packet, to compare addresses.
var lastText atomic.Pointer[addrText]

type addrText struct {
	addr Addr
	text string
}

// NodeOf returns the NodeID in an address, and false if the address is not an Addr.
func NodeOf(a net.Addr) (identity.NodeID, bool) {
	addr, ok := a.(Addr)
	return addr.ID, ok
}

// ErrNotMember is returned by WriteTo for an address that does not belong to a known member.
var ErrNotMember = errors.New("not a known member")

// SendFunc sends one datagram to a member. If the send queue is full, SendFunc blocks if wait is true,
// and otherwise drops the datagram. An error means that the datagram was not sent. A nil error does not
// guarantee delivery.
type SendFunc func(to identity.NodeID, kind Kind, payload []byte, wait bool) error

// PassFunc handles a datagram of kind Relay or Relayed that arrived from the member from. other is the
// final receiver for Relay, and the original sender for Relayed. A PassFunc must not block, and must
// not retain message.
type PassFunc func(from, other identity.NodeID, message []byte)

// Config configures a Plane. Self and Send are required.
type Config struct {
	Self identity.NodeID
	Send SendFunc
	// Relay is called with each message that this host is asked to forward. Relayed is called with each
	// message that a relay has forwarded to this host. If a function is nil, the plane drops and counts
	// its messages.
	Relay, Relayed PassFunc
	// IsSlow reports whether the link to a member seems to be slow. The plane calls it for handshake
	// packets. If it is nil, no link counts as slow.
	IsSlow func(identity.NodeID) bool
}

// Plane dispatches datagrams by their kind. It is safe for concurrent use.
type Plane struct {
	cfg     Config
	gossip  *Conn
	quic    *Conn
	members memberTable
	unknown atomic.Uint64
}

// New creates a Plane.
func New(cfg Config) *Plane {
	p := &Plane{cfg: cfg, members: memberTable{began: time.Now(), byID: make(map[identity.NodeID]*member)}}
	// QUIC writes block while the send queue is full, because QUIC limits its own rate and would
	// interpret a dropped packet as congestion. Gossip writes must not block, because that would delay
	// gossip's timers. Gossip also repeats its messages anyway.
	p.gossip = newConn(p, Gossip, false)
	p.quic = newConn(p, QUIC, true)
	return p
}

// Gossip returns the connection for membership packets.
func (p *Plane) Gossip() *Conn { return p.gossip }

// QUIC returns the connection for QUIC packets.
func (p *Plane) QUIC() *Conn { return p.quic }

// Deliver passes a datagram from a member to the reader for its kind. It never blocks, and does not
// retain payload. It drops and counts datagrams of unknown kinds.
func (p *Plane) Deliver(from identity.NodeID, kind Kind, payload []byte) {
	number := byte(kind >> kindBits)
	kind &= 1<<kindBits - 1
	if kind == Gossip || kind == QUIC {
		p.members.update(from, func(m *member) {
			m.countArrival(number)
			if kind == QUIC {
				m.loop.noteArrival(&p.members, len(payload))
				m.handshakes.noteArrival(&p.members, payload)
			}
		})
	}

	switch kind {
	case Gossip:
		p.gossip.deliver(from, payload)
	case QUIC:
		p.quic.deliver(from, payload)
	case Relay:
		p.handleRelayKind(p.cfg.Relay, from, payload)
	case Relayed:
		p.handleRelayKind(p.cfg.Relayed, from, payload)
	default:
		p.unknown.Add(1)
	}
}

func (p *Plane) handleRelayKind(to PassFunc, from identity.NodeID, payload []byte) {
	if to == nil || len(payload) <= identity.NodeIDLen {
		p.unknown.Add(1)
		return
	}
	to(from, identity.NodeID(payload[:identity.NodeIDLen]), payload[identity.NodeIDLen:])
}

// Dropped returns how many incoming datagrams were dropped. slow counts those that did not fit in a
// reader's queue. unknown counts those of an unknown kind, and relay datagrams that were too short or
// had no handler.
func (p *Plane) Dropped() (slow, unknown uint64) {
	return p.gossip.dropped.Load() + p.quic.dropped.Load(), p.unknown.Load()
}
