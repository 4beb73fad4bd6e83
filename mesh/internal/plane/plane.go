// Package plane carries datagrams between members, whatever path they take. It has a
// net.PacketConn for gossip and one for QUIC, both addressed by member.
//
// Every datagram begins with one kind byte, which separates gossip, QUIC and relayed
// packets. Their content cannot: memberlist's labelled packets begin with byte 244,
// which is a valid QUIC long header. The kind is in the lower three bits.
//
//	kind 1  gossip  memberlist packets, at most 1150 bytes
//	kind 2  quic    QUIC packets, at most 1200 bytes
//	kind 3  relay   sender to relay: NodeID of the receiver (16) ‖ message
//	kind 4  relayed relay to receiver: NodeID of the sender (16) ‖ message
//
// Receivers drop other kinds. Kind 7 has a second byte of kind, and never gets here: package
// tunnel cuts long datagrams into halves of that kind, and joins them.
//
// The message of kinds 3 and 4 is a datagram as it would leave by the UDP socket: one of
// WireGuard's, or a probe. A QUIC packet of 1200 bytes is 1296 as a WireGuard message and
// 1313 with the header for the relay. A relay passes on only kind 3, and makes kind 4 of
// it. So a message takes one relay at most.
//
// The upper five bits number the datagrams of gossip and QUIC, if the receiver has said
// by a probe that it reads numbers: first 0, then 1 to 31 again and again. The receiver
// counts the gaps and reports to the sender how much it loses. If that is about 1 % or
// more, the sender sends small QUIC packets several times.
//
// The plane starts no goroutine, except by timers for these repeats. It may lose
// datagrams: if a reader's queue is full, it drops and counts what arrives, because
// Deliver runs on the tunnel's goroutines and must not wait.
package plane

import (
	"errors"
	"net"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// Kind is the first byte of every datagram between members. Numbers are
// append-only.
type Kind byte

// The kinds of datagram.
const (
	Gossip Kind = 1
	QUIC   Kind = 2
	// Relay asks the receiver to pass a message on.
	Relay Kind = 3
	// Relayed is a message that was passed on.
	Relayed Kind = 4
)

// Addr is the address of a member on the plane. It is comparable.
type Addr struct{ ID identity.NodeID }

// Network implements net.Addr.
func (Addr) Network() string { return "serialspan" }

// String implements net.Addr: the NodeID's text.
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

// NodeOf returns the member of an address of the plane.
func NodeOf(a net.Addr) (identity.NodeID, bool) {
	addr, ok := a.(Addr)
	return addr.ID, ok
}

// ErrNotMember is returned by WriteTo for a member of which nothing is known.
var ErrNotMember = errors.New("not a known member")

// SendFunc sends one datagram to a member. If there is no room for it, SendFunc waits if
// wait is true, else it drops the datagram. An error means that the datagram was not
// sent; nil does not mean that it arrives.
type SendFunc func(to identity.NodeID, kind Kind, payload []byte, wait bool) error

// PassFunc handles a message that came from a member and is for another member, or that
// a relay has passed on for another member. It must not wait, and must not keep message.
type PassFunc func(from, other identity.NodeID, message []byte)

// Config is what a Plane needs. Self and Send must be set.
type Config struct {
	Self identity.NodeID
	Send SendFunc
	// Relay gets the messages that this node shall pass on to other. Relayed gets
	// those that a relay passed on to this node from other. Nil drops and counts
	// them.
	Relay, Relayed PassFunc
	// IsThin reports whether the line to a member seems to be thin. It is called for handshakes. Nil: none is.
	IsThin func(identity.NodeID) bool
}

// Plane distributes datagrams by kind. It is safe for concurrent use.
type Plane struct {
	cfg     Config
	gossip  *Conn
	quic    *Conn
	members memberTable
	unknown atomic.Uint64
}

// New makes a plane.
func New(cfg Config) *Plane {
	p := &Plane{cfg: cfg, members: memberTable{began: time.Now(), byID: make(map[identity.NodeID]*member)}}
	// A writer of QUIC waits for room: QUIC limits its own rate, and takes a dropped
	// packet for congestion. A writer of gossip must not wait, because that would
	// delay gossip's timers; and gossip repeats itself.
	p.gossip = newConn(p, Gossip, false)
	p.quic = newConn(p, QUIC, true)
	return p
}

// Gossip returns the connection of membership packets.
func (p *Plane) Gossip() *Conn { return p.gossip }

// QUIC returns the connection of QUIC packets.
func (p *Plane) QUIC() *Conn { return p.quic }

// Deliver gives a datagram from a member to the reader of its kind. It never waits and
// does not keep payload. It drops and counts datagrams of unknown kinds.
func (p *Plane) Deliver(from identity.NodeID, kind Kind, payload []byte) {
	number := byte(kind >> kindBits)
	kind &= 1<<kindBits - 1
	if kind == Gossip || kind == QUIC {
		p.members.update(from, func(m *member) {
			m.countArrival(number)
			if kind == QUIC {
				m.loop.noteArrival(&p.members)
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

// Dropped returns how many datagrams were dropped on arrival: because their
// reader was too slow, and because their kind is unknown.
func (p *Plane) Dropped() (slow, unknown uint64) {
	return p.gossip.dropped.Load() + p.quic.dropped.Load(), p.unknown.Load()
}
