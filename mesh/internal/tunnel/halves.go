package tunnel

import (
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// A datagram of more than MaxWhole bytes is split into two halves before it enters WireGuard, if
// SetHalves has enabled that for the peer. Each half is a datagram of kindHalf:
//
//	0  1  part: 1 for the first half, 2 for the second. lost_halves.go defines two
//	      more values, and receivers drop all others
//	1  4  number of the datagram, big endian; the same in both halves
//	5  …  that half of kind ‖ payload
const (
	// MaxWhole is the longest payload that does not need to be split, in bytes. It becomes 1120 bytes
	// as a WireGuard message, 1232 through a relay, and 1280 with the IPv6 and UDP headers. That is the
	// minimum MTU of IPv6 (RFC 8200 section 5).
	MaxWhole = 1024

	kindHalf              = 7
	firstHalf, secondHalf = 1, 2
	halfHeader            = 1 + 4
	maxHalf               = (1 + MaxPayload + 1) / 2

	// For each peer, at most maxHalves halves wait for their counterpart. Each waits for up to
	// halfTimeout.
	maxHalves   = 16
	halfTimeout = time.Second

	// spacingLifetime is how long a measurement for HalvesApart is valid. It is longer than the pauses
	// of a program that opens its device for each poll.
	spacingLifetime = 5 * time.Minute
)

// SetHalves sets whether long datagrams to a peer are split in two. The peer must have announced that
// it can reassemble them.
func (t *Tunnel) SetHalves(id identity.NodeID, split bool) {
	if peer := t.peer(id); peer != nil {
		peer.splitEnabled.Store(split)
	}
}

// HalvesApart returns the time between the arrivals of the two halves of the last split datagram from a
// peer. It returns 0 if there was none within spacingLifetime. The peer sends both halves together, so
// the result is the time that the slowest link on the path needs to transmit one half.
func (t *Tunnel) HalvesApart(id identity.NodeID) time.Duration {
	if peer := t.peer(id); peer != nil && t.now() < time.Duration(peer.halves.spacingUntil.Load()) {
		return time.Duration(peer.halves.spacing.Load())
	}
	return 0
}

// split joins kind, head and payload into one datagram, and returns a packet for each half of it.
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
		return t.ep.build(to, kindHalf, header[:], whole[:len(whole)/2])
	}
	return t.ep.build(to, kindHalf, header[:], whole[len(whole)/2:])
}

// fragment is a received half of a datagram that is waiting for its counterpart.
type fragment struct {
	part   byte // firstHalf or secondHalf; 0 if the slot is free
	number uint32
	at     time.Duration
	n      int
	buf    [maxHalf]byte

	isRequested bool // we have requested the missing half
}

func (f *fragment) isExpired(now time.Duration) bool {
	if f.isRequested {
		return now-f.at > requestedTimeout
	}
	return now-f.at > halfTimeout
}

// reassembler joins the halves that arrive from one peer. The zero value is ready to use. It is safe
// for concurrent use.
type reassembler struct {
	isWatched             atomic.Bool  // a timer started by watchHalves is running
	spacing, spacingUntil atomic.Int64 // the result of HalvesApart, and when it expires

	mu           sync.Mutex
	joinedAt     time.Duration // when a datagram was last completed without a request
	wasRequested bool          // the last completed datagram needed a request
	waiting      []*fragment   // at most maxHalves slots
}

// join processes the payload of a kindHalf datagram. If the other half has already arrived, join
// appends the whole datagram, including its kind byte, to dst and returns the result. Otherwise it
// stores the half and returns nil. ok is false if the half is malformed.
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
	var slot *fragment // where to store this half: a free slot, or else the oldest
	for _, f := range j.waiting {
		if f.isExpired(now) {
			f.part = 0
		}
		switch {
		case f.part != 0 && f.number == number && f.part != part:
			f.part = 0
			j.noteJoin(now, f)
			if part == firstHalf {
				return append(append(dst, data...), f.buf[:f.n]...), true
			}
			return append(append(dst, f.buf[:f.n]...), data...), true
		case slot == nil, slot.part != 0 && (f.part == 0 || f.at < slot.at):
			slot = f
		}
	}

	if slot == nil || (slot.part != 0 && len(j.waiting) < maxHalves) {
		slot = new(fragment)
		j.waiting = append(j.waiting, slot)
	}
	slot.part = part
	slot.number = number
	slot.at = now
	slot.n = copy(slot.buf[:], data)
	slot.isRequested = false
	return nil, true
}

// noteJoin updates the spacing measurement when the counterpart of f arrives. The caller holds mu.
func (j *reassembler) noteJoin(now time.Duration, f *fragment) {
	if !f.isRequested {
		j.joinedAt = now
	}
	// Ignore a single datagram that needed a request, because its half may have been lost by chance.
	// Two in a row indicate a short queue, which drops one half of every datagram.
	if !f.isRequested || j.wasRequested {
		j.spacing.Store(int64(now - f.at))
		j.spacingUntil.Store(int64(now + spacingLifetime))
	}
	j.wasRequested = f.isRequested
}

// deliverHalf handles a kindHalf datagram, which is either a half or a request for one. It delivers the
// whole datagram once both halves have arrived.
func (t *Tunnel) deliverHalf(from *peer, payload []byte) {
	if part, number, ok := parseHalfRequest(payload); ok {
		t.sendHalfAgain(from, part, number)
		return
	}
	p := t.ep.pool.Get().(*packet)
	defer t.ep.pool.Put(p)
	switch whole, ok := from.halves.join(t.now(), payload, p.buf[:0]); {
	case !ok: // drop a malformed half
	case whole != nil:
		t.cfg.Deliver(from.id, whole[0], whole[1:])
	default:
		t.watchHalves(from, requestAfter)
	}
}
