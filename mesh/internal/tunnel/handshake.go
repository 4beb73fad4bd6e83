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

// WireGuard's message types and lengths, as far as the bind needs them: white paper,
// section 5.4.
const (
	messageInitiation = 1
	messageResponse   = 2
	messageTransport  = 4

	messageHeader = 4 // type and three zero bytes

	initiationLen = 148
	responseLen   = 92
	keepaliveLen  = 32 // a transport message without data
)

// repeatAfter are the gaps after which a held initiation is sent again; their
// sum stays under the 5 s after which wireguard-go makes a new one.
var repeatAfter = [...]time.Duration{100 * time.Millisecond, 300 * time.Millisecond, 900 * time.Millisecond, 2700 * time.Millisecond}

// initiateAfter is how long the larger NodeID of a pair waits for the smaller one
// to initiate before it does so itself. It adds the round trip: two initiations that
// cross destroy each other. They can also leave an unused key in wireguard-go, which then drops
// the key in use at the next handshake, and with it a round trip of the peer's packets.
const initiateAfter = 2 * time.Second

// initiateAfterRoute is the least that remains of that wait when a peer without a route gets one. After an
// outage both sides get their routes together, and the smaller NodeID initiates at once. The value lies
// between its first two repeats.
const initiateAfterRoute = 200 * time.Millisecond

// replacedAfter is when wireguard-go replaces an initiation. It refuses a later response.
const replacedAfter = 5 * time.Second

// never is a due time that does not come.
const never = time.Duration(1<<63 - 1)

// initiation is the newest handshake initiation that wireguard-go made for a peer, until
// it is answered. It is pure state; times are on the clock of Config.Now. The peer's mutex
// guards it.
type initiation struct {
	message   []byte        // nil: none is held
	createdAt time.Duration // when wireguard-go made it
	routedAt  time.Duration // when the peer last got a route after having none
	sendCount int           // how often
	due       time.Duration // when to send it next; never: only on a new route
	notBefore time.Duration // until then the smaller NodeID initiates
	yields    bool          // we have the larger NodeID
	roundTrip time.Duration // to the peer
	measured  bool          // roundTrip is known
	keepalive []byte        // the latest one since the initiation was made, which can confirm its key; nil: none
}

// SetRoundTrip says how long a round trip to a peer takes. Call it before SetRoute.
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

// hold keeps a new initiation in place of an older one. weInitiate says whether we have
// the smaller NodeID of the pair.
func (i *initiation) hold(now time.Duration, message []byte, weInitiate bool) {
	i.message = bytes.Clone(message)
	i.sendCount = 0
	i.keepalive = nil
	i.createdAt = now
	i.yields = !weInitiate
	i.schedule()
}

// isWaiting reports whether the initiation has so far left the handshake to the smaller NodeID.
func (i *initiation) isWaiting() bool { return i.message != nil && i.yields && i.sendCount == 0 }

// noteFirstRoute notes that the peer had no route until now.
func (i *initiation) noteFirstRoute(now time.Duration) {
	i.routedAt = now
	if i.isWaiting() {
		i.schedule()
	}
}

// schedule sets when the initiation is first sent.
func (i *initiation) schedule() {
	switch {
	case !i.yields:
		i.notBefore = i.createdAt
	case initiateAfter+2*i.roundTrip > replacedAfter:
		i.notBefore = never // its response would come too late, so it could only cross the peer's
	default:
		i.notBefore = max(i.createdAt+initiateAfter, i.routedAt+initiateAfterRoute) + i.roundTrip
	}
	i.due = i.notBefore
}

// discard forgets the initiation: it was answered, or we have answered the peer's.
func (i *initiation) discard() {
	i.message = nil
	i.keepalive = nil
	i.due = never
}

// dueMessage returns the message if it is due, and plans the next repeat. On a new route it is
// due at once, but not before notBefore.
func (i *initiation) dueMessage(now time.Duration, newRoute bool) []byte {
	if newRoute && i.isWaiting() && !i.measured {
		i.notBefore, i.due = never, never // until SetRoundTrip: the peer's initiation may be on its way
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

// responseCache remembers which response answered which initiation, so that a repeat of the
// same bytes gets the same response. It is safe for concurrent use. Both lists are small
// rings. A flood of junk can overwrite them, but cannot use more memory; then a repeat is
// not answered.
type responseCache struct {
	mu             sync.Mutex
	unanswered     [32]exchange // anyone who knows our public key can fill it
	nextUnanswered int
	answered       [64]exchange // only members get here
	nextAnswered   int
}

// exchange is an initiation from the network and, once there is one, its response.
type exchange struct {
	initiation [initiationLen]byte
	used       bool
	at         time.Duration // when wireguard-go got the initiation, or when it was answered
	peer       *peer
	response   [responseLen]byte
	repeats    int
}

const (
	// responseLifetime outlasts the sum of repeatAfter and a slow path.
	responseLifetime = 6 * time.Second
	maxCachedReplies = len(repeatAfter) + 1

	// An initiation with the same bytes within copyWithin is a copy: it was sent on two
	// paths at once, or the network doubled it. A repeat comes later (repeatAfter).
	duplicateWithin = 50 * time.Millisecond
)

// handleInitiation notes an initiation from the network and reports whether to give it to
// wireguard-go. If it repeats one that was answered, arrived returns the stored response
// and the peer to send it to.
//
// wireguard-go must not get a copy either. Several of its goroutines handle initiations,
// and each checks the last timestamp under one lock and sets it under another. So both
// copies can pass. Then two responses leave, and the two peers have different keys until
// the next handshake 15 s later.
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

// storeResponse notes a response that wireguard-go sends. The receiver index in a response is the
// sender index of the initiation that it answers.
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

// sendDue sends the initiations that are due and returns the time until the next one is.
func (t *Tunnel) sendDue() time.Duration {
	next := t.now() + time.Hour
	for _, peer := range t.table.Load().byID {
		if peer.route.Load() == nil {
			continue // SetRoute sends it and wakes us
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

// wakeUp makes the repeat loop call sendDue; it never blocks.
func (t *Tunnel) wakeUp() {
	chans.Signal(t.wake)
}

// discardAnswered forgets the held initiation whose sender index a response names.
func (t *Tunnel) discardAnswered(index uint32) {
	for _, peer := range t.table.Load().byID {
		peer.mu.Lock()
		if m := peer.initiation.message; m != nil && binary.LittleEndian.Uint32(m[4:8]) == index {
			peer.initiation.discard()
		}
		peer.mu.Unlock()
	}
}
