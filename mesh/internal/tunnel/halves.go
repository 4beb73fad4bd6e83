package tunnel

import (
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// A datagram with more than MaxWhole bytes goes through WireGuard in two halves, if SetHalves
// says so for the peer. Each half is a datagram of kindHalf:
//
//	0  1  part: 1 the first half, 2 the second; lost_halves.go has two more, and receivers drop the others
//	1  4  number of the datagram, big endian; the same in both halves
//	5  …  that half of kind ‖ payload
const (
	// MaxWhole is the longest payload that is never cut, bytes. It is 1120 as a WireGuard
	// message, 1232 through a relay, and 1280 with IPv6 and UDP: the least MTU of IPv6
	// (RFC 8200 section 5).
	MaxWhole = 1024

	kindHalf              = 7
	firstHalf, secondHalf = 1, 2
	halfHeader            = 1 + 4
	maxHalf               = (1 + MaxPayload + 1) / 2

	// At most maxHalves halves of a peer wait for their other half, each for halfLife.
	maxHalves   = 16
	halfTimeout = time.Second

	// spacingLifetime outlasts the pauses of a program that opens its device for each poll.
	spacingLifetime = 5 * time.Minute
)

// SetHalves says whether long datagrams to a peer are cut in two. The peer must have announced
// that it joins them.
func (t *Tunnel) SetHalves(id identity.NodeID, split bool) {
	if peer := t.peer(id); peer != nil {
		peer.splitEnabled.Store(split)
	}
}

// HalvesApart returns the time between the halves of the last cut datagram from a peer; 0: none has come within
// apartLife. They leave together, so that is how long the thinnest line on their way takes for a half.
func (t *Tunnel) HalvesApart(id identity.NodeID) time.Duration {
	if peer := t.peer(id); peer != nil && t.now() < time.Duration(peer.halves.spacingUntil.Load()) {
		return time.Duration(peer.halves.spacing.Load())
	}
	return 0
}

// split makes the packets with the two halves of kind ‖ head ‖ payload.
func (t *Tunnel) split(to *peer, kind byte, head, payload []byte) [2]*packet {
	var buf [1 + MaxPayload]byte
	whole := append(append(append(buf[:0], kind), head...), payload...)
	number := to.splitCount.Add(1)
	to.sentHalves.keep(t.now(), number, whole)
	return [2]*packet{t.buildHalf(to, firstHalf, number, whole), t.buildHalf(to, secondHalf, number, whole)}
}

func (t *Tunnel) buildHalf(to *peer, part byte, number uint32, whole []byte) *packet {
	header := [halfHeader]byte{part}
	binary.BigEndian.PutUint32(header[1:], number)
	if part == firstHalf {
		return t.ep.build(to.addr, kindHalf, header[:], whole[:len(whole)/2])
	}
	return t.ep.build(to.addr, kindHalf, header[:], whole[len(whole)/2:])
}

// half waits for its other half.
type half struct {
	part   byte // 0: the place is free
	number uint32
	at     time.Duration
	n      int
	buf    [maxHalf]byte

	isRequested bool // the other half was asked for
}

func (h *half) isExpired(now time.Duration) bool {
	if h.isRequested {
		return now-h.at > requestedTimeout
	}
	return now-h.at > halfTimeout
}

// reassembler joins the halves from one peer. Its zero value is ready, and it is safe for concurrent
// use.
type reassembler struct {
	isWatched             atomic.Bool  // a timer of watchHalves runs
	spacing, spacingUntil atomic.Int64 // see HalvesApart

	mu           sync.Mutex
	joinedAt     time.Duration // when two halves were last joined without a request
	wasRequested bool          // the last two halves needed a request
	waiting      []*half       // at most maxHalves
}

// join takes the payload of a datagram of kindHalf. If the other half has come before, join
// appends kind ‖ payload of the whole datagram to dst; else it returns nil. ok is false for a
// malformed half.
func (j *reassembler) join(now time.Duration, payload, dst []byte) (whole []byte, ok bool) {
	if len(payload) <= halfHeader || len(payload) > halfHeader+maxHalf {
		return nil, false
	}
	if payload[0] != firstHalf && payload[0] != secondHalf {
		return nil, false
	}
	part := payload[0]
	number := binary.BigEndian.Uint32(payload[1:])
	data := payload[halfHeader:]
	j.mu.Lock()
	defer j.mu.Unlock()
	var slot *half // a free one, else the oldest
	for _, h := range j.waiting {
		if h.isExpired(now) {
			h.part = 0
		}
		switch {
		case h.part != 0 && h.number == number && h.part != part:
			h.part = 0
			j.noteJoin(now, h)
			if part == firstHalf {
				return append(append(dst, data...), h.buf[:h.n]...), true
			}
			return append(append(dst, h.buf[:h.n]...), data...), true
		case slot == nil, slot.part != 0 && (h.part == 0 || h.at < slot.at):
			slot = h
		}
	}
	if slot == nil || (slot.part != 0 && len(j.waiting) < maxHalves) {
		slot = new(half)
		j.waiting = append(j.waiting, slot)
	}
	slot.part = part
	slot.number = number
	slot.at = now
	slot.n = copy(slot.buf[:], data)
	slot.isRequested = false
	return nil, true
}

// noteJoin is called when the other half of h has come; mu is held.
func (j *reassembler) noteJoin(now time.Duration, h *half) {
	if !h.isRequested {
		j.joinedAt = now
	}
	if !h.isRequested || j.wasRequested { // one lost half may be chance, but a short queue drops one of each datagram
		j.spacing.Store(int64(now - h.at))
		j.spacingUntil.Store(int64(now + spacingLifetime))
	}
	j.wasRequested = h.isRequested
}

// deliverHalf delivers the whole datagram when its second half has come.
func (t *Tunnel) deliverHalf(from *peer, payload []byte) {
	if part, number, ok := parseHalfRequest(payload); ok {
		t.sendHalfAgain(from, part, number)
		return
	}
	p := t.ep.pool.Get().(*packet)
	defer t.ep.pool.Put(p)
	switch whole, ok := from.halves.join(t.now(), payload, p.buf[:0]); {
	case !ok: // malformed, and dropped
	case whole != nil:
		t.cfg.Deliver(from.id, whole[0], whole[1:])
	default:
		t.watchHalves(from, requestAfter)
	}
}
