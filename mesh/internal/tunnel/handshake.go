package tunnel

import (
	"bytes"
	"context"
	"encoding/binary"
	"sync"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/chans"
)

// These are the WireGuard message types and lengths that the bind needs (white paper, section 5.4).
const (
	messageInitiation = 1
	messageResponse   = 2
	messageTransport  = 4

	messageHeader = 4 // the type byte and three zero bytes

	initiationLen = 148
	responseLen   = 92
	keepaliveLen  = 32 // a transport message without data
)

// repeatAfter lists the intervals at which a held initiation is sent again. They add up to less than
// the 5 s after which wireguard-go creates a new initiation.
var repeatAfter = [...]time.Duration{100 * time.Millisecond, 300 * time.Millisecond, 900 * time.Millisecond, 2700 * time.Millisecond}

// initiateAfter is how long the member with the larger NodeID waits for the other one to initiate,
// before it initiates itself. The round-trip time is added to it, because two initiations that cross in
// transit both fail. Crossing initiations can also leave an unused key in wireguard-go. At the next
// handshake, wireguard-go then discards the key that is in use, and loses the peer's packets for one
// round trip.
const initiateAfter = 2 * time.Second

// initiateAfterRoute is the minimum remaining wait when a peer that had no route gets one. After an
// outage, both sides get their routes at about the same time, and the smaller NodeID initiates
// immediately. The value lies between the first two repeats of that initiation.
const initiateAfterRoute = 200 * time.Millisecond

// replacedAfter is the time after which wireguard-go replaces an initiation with a new one. It rejects
// a response that arrives later.
const replacedAfter = 5 * time.Second

// never is a due time that is never reached.
const never = time.Duration(1<<63 - 1)

// initiation holds the newest handshake initiation that wireguard-go has created for a peer, until the
// response arrives. It does no I/O, and its times come from Config.Now. The peer's mutex guards it.
type initiation struct {
	message   []byte        // nil if no initiation is held
	createdAt time.Duration // when wireguard-go created the message
	routedAt  time.Duration // when the peer last got a route after having none
	sendCount int           // how many times the message was sent
	due       time.Duration // when to send the message next; if never, only a new route sends it
	notBefore time.Duration // until this time, we leave the handshake to the smaller NodeID
	yields    bool          // we have the larger NodeID
	roundTrip time.Duration // round-trip time to the peer
	measured  bool          // roundTrip is known
	// keepalive is the latest keepalive that was sent since the initiation was created, or nil.
	// Resending it can confirm the new key to the responder.
	keepalive []byte
}

// SetRoundTrip sets the round-trip time to a peer. Call it before SetRoute.
func (t *Tunnel) SetRoundTrip(id identity.NodeID, d time.Duration) {
	peer := t.peer(id)
	if peer == nil {
		return
	}
	peer.mu.Lock()
	i := &peer.initiation
	i.roundTrip = d
	i.measured = true
	isWaiting := i.isWaiting()
	if isWaiting {
		i.schedule()
	}
	peer.mu.Unlock()
	if isWaiting {
		t.wakeUp()
	}
}

// hold stores a new initiation, which replaces any older one. weInitiate is true if we have the smaller
// NodeID of the pair.
func (i *initiation) hold(now time.Duration, message []byte, weInitiate bool) {
	i.message = bytes.Clone(message)
	i.sendCount = 0
	i.keepalive = nil
	i.createdAt = now
	i.yields = !weInitiate
	i.schedule()
}

// isWaiting reports whether we are holding back an unsent initiation, so that the smaller NodeID can
// initiate first.
func (i *initiation) isWaiting() bool { return i.message != nil && i.yields && i.sendCount == 0 }

// noteFirstRoute records that the peer is getting a route after having none.
func (i *initiation) noteFirstRoute(now time.Duration) {
	i.routedAt = now
	if i.isWaiting() {
		i.schedule()
	}
}

// schedule sets the time at which the initiation is first sent.
func (i *initiation) schedule() {
	switch {
	case !i.yields:
		i.notBefore = i.createdAt
	case initiateAfter+2*i.roundTrip > replacedAfter:
		i.notBefore = never // the response would be too late, and our initiation could cross the peer's
	default:
		i.notBefore = max(i.createdAt+initiateAfter, i.routedAt+initiateAfterRoute) + i.roundTrip
	}
	i.due = i.notBefore
}

// discard forgets the initiation, for example because its response has arrived, or because we have
// responded to the peer's initiation.
func (i *initiation) discard() {
	i.message = nil
	i.keepalive = nil
	i.due = never
}

// dueMessage returns the message if it is due, and schedules the next repeat. Otherwise it returns nil.
// A new route makes the message due immediately, but never before notBefore.
func (i *initiation) dueMessage(now time.Duration, newRoute bool) []byte {
	if newRoute && i.isWaiting() && !i.measured {
		i.notBefore, i.due = never, never // wait for SetRoundTrip, because the peer's initiation may be in flight
	}
	isDue := now >= i.due || newRoute
	if i.message == nil || now < i.notBefore || !isDue {
		return nil
	}
	if i.sendCount < len(repeatAfter) {
		i.due = now + repeatAfter[i.sendCount]
	} else {
		i.due = never
	}
	i.sendCount++
	return i.message
}

// responseCache remembers the response to each recent initiation, so that an identical repeat gets the
// same response. It is safe for concurrent use.
//
// Both lists are small ring buffers. A flood of invalid messages can overwrite their entries, but
// cannot increase memory use. A repeat whose entry was overwritten gets no response.
type responseCache struct {
	mu             sync.Mutex
	unanswered     [32]exchange // anyone who knows our public key can add entries here
	nextUnanswered int
	answered       [64]exchange // only members can add entries here
	nextAnswered   int
}

// exchange is a received initiation and, once we have sent one, our response to it.
type exchange struct {
	initiation [initiationLen]byte
	used       bool
	at         time.Duration // when the initiation was passed to wireguard-go, or when the response was sent
	peer       *peer
	response   [responseLen]byte
	repeats    int
}

const (
	// responseLifetime is how long a response stays cached. It covers the sum of repeatAfter plus the
	// delay of a slow path.
	responseLifetime = 6 * time.Second
	maxCachedReplies = len(repeatAfter) + 1

	// An identical initiation that arrives within duplicateWithin is a duplicate: it was sent on two
	// paths at the same time, or the network duplicated it. A deliberate repeat arrives later (see
	// repeatAfter).
	duplicateWithin = 50 * time.Millisecond
)

// handleInitiation records an initiation from the network, and reports whether to pass it to
// wireguard-go. If we have already responded to the same initiation, it returns the cached response and
// the peer to send it to.
//
// Duplicates must not reach wireguard-go either. Several of its goroutines handle initiations, and each
// releases its lock between checking the last timestamp and updating it. Both copies can therefore pass
// the check. Two responses are then sent, and the peers have different keys until the next handshake,
// 15 s later.
func (r *responseCache) handleInitiation(now time.Duration, initiation []byte) (deliver bool, peer *peer, response []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()

	for i := range r.answered {
		d := &r.answered[i]
		if !d.used || !bytes.Equal(d.initiation[:], initiation) {
			continue
		}
		if now-d.at > responseLifetime || d.repeats >= maxCachedReplies {
			d.used = false
			return true, nil, nil
		}
		d.repeats++
		return false, d.peer, bytes.Clone(d.response[:])
	}

	for i := range r.unanswered {
		if s := &r.unanswered[i]; s.used && bytes.Equal(s.initiation[:], initiation) {
			if now-s.at < duplicateWithin {
				return false, nil, nil
			}
			s.at = now
			return true, nil, nil
		}
	}

	s := &r.unanswered[r.nextUnanswered%len(r.unanswered)]
	r.nextUnanswered++
	*s = exchange{used: true, at: now}
	copy(s.initiation[:], initiation)
	return true, nil, nil
}

// storeResponse caches a response that wireguard-go is sending. The receiver index in a response equals
// the sender index in the matching initiation.
func (r *responseCache) storeResponse(now time.Duration, to *peer, response []byte) {
	index := binary.LittleEndian.Uint32(response[8:12])
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.unanswered {
		s := &r.unanswered[i]
		if !s.used || binary.LittleEndian.Uint32(s.initiation[4:8]) != index {
			continue
		}
		s.used = false
		d := &r.answered[r.nextAnswered%len(r.answered)]
		r.nextAnswered++
		*d = exchange{used: true, initiation: s.initiation, peer: to, at: now}
		copy(d.response[:], response)
		return
	}
}

// repeatLoop sends held initiations again when they are due. It returns nil when ctx ends,
// or an error when the socket has failed.
func (t *Tunnel) repeatLoop(ctx context.Context) error {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		timer.Reset(t.sendDue())
		select {
		case <-ctx.Done():
			return nil
		case err := <-t.receiveFailed:
			return err
		case <-t.wake:
		case <-timer.C:
		}
	}
}

// sendDue sends the initiations that are due, and returns the time until the next one is due.
func (t *Tunnel) sendDue() time.Duration {
	next := t.now() + time.Hour
	for _, peer := range t.table.Load().byID {
		if peer.route.Load() == nil {
			continue // SetRoute will send the initiation and wake the loop
		}

		peer.mu.Lock()
		repeat := peer.initiation.sendCount > 0
		out := peer.initiation.dueMessage(t.now(), false)
		due := peer.initiation.due
		peer.mu.Unlock()

		if out != nil {
			if repeat {
				t.stats.Repeats.Add(1)
			}
			t.bind.sendOn(peer, out)
		}
		next = min(next, due)
	}
	return max(0, next-t.now())
}

// wakeUp makes the repeat loop call sendDue. It never blocks.
func (t *Tunnel) wakeUp() {
	chans.Signal(t.wake)
}

// discardAnswered discards the held initiation with the given sender index, because its response has
// arrived.
func (t *Tunnel) discardAnswered(index uint32) {
	for _, peer := range t.table.Load().byID {
		peer.mu.Lock()
		if m := peer.initiation.message; m != nil && binary.LittleEndian.Uint32(m[4:8]) == index {
			peer.initiation.discard()
		}
		peer.mu.Unlock()
	}
}
