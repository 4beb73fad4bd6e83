package device

import (
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// Consumers that wait for a busy device get it in the order in which they asked.
const (
	// openWaitTimeout is how long an OPEN waits before the owner responds with "busy". It is shorter than the
	// consumer's timeout for a response.
	openWaitTimeout = 3 * time.Second
	// ticketLife is how long a consumer keeps its place after its last OPEN: one openWaitTimeout, plus twice the
	// longest pause between its attempts.
	ticketLife = openWaitTimeout + 2*link.MaxRedialPause
)

// These constants limit the length of a device's queue. If the queue is full, the owner responds that the device
// is busy, and the consumer can get a place on a later attempt.
const (
	maxTicketsPerNode   = 256
	maxTicketsPerDevice = 1024
)

// ticket is a consumer's place in the queue.
type ticket struct {
	id      session.ID
	peer    identity.NodeID
	expires time.Time // each OPEN from the consumer extends this time

	// On a metered link, the consumer stops retrying. Its ticket then stays in the queue after it expires, until
	// keptUntil. During that time, any program on the same host may take over the ticket. That program's OPEN must
	// arrive within retryWithin after the device becomes free.
	keptUntil   time.Time
	retryWithin time.Duration
}

// queue holds the consumers that wait for the device. The zero value is an empty queue.
type queue struct {
	mu       sync.Mutex
	tickets  []ticket
	released time.Time // time at which the last session with write access ended
}

// enter adds a session to the queue, or renews its ticket. roundTrip is the time that the refusal and the next
// OPEN spend in the network. enter returns false if the queue is full.
func (q *queue) enter(id session.ID, peer identity.NodeID, roundTrip time.Duration, isMetered bool) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	at := slices.IndexFunc(q.tickets, func(t ticket) bool { return t.id == id })
	if at < 0 {
		if !q.hasRoomLocked(peer) {
			return false
		}
		q.tickets = append(q.tickets, ticket{id: id, peer: peer})
		at = len(q.tickets) - 1
	}
	t := &q.tickets[at]
	t.expires = time.Now().Add(ticketLife + roundTrip)
	if isMetered { // allow extra round trips for the handshakes before the next OPEN
		t.keptUntil = t.expires.Add(session.PlaceKept)
		t.retryWithin = ticketLife + link.LostRoundTrips*roundTrip
	}
	return true
}

// hasRoomLocked reports whether the peer may have another ticket. The caller holds mu.
func (q *queue) hasRoomLocked(peer identity.NodeID) bool {
	ofPeer := 0
	for _, t := range q.tickets {
		if t.peer == peer {
			ofPeer++
		}
	}
	return ofPeer < maxTicketsPerNode && len(q.tickets) < maxTicketsPerDevice
}

// noteRelease records that the device may have become free.
func (q *queue) noteRelease() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.released = time.Now()
}

// firstOther returns the first ticket in the queue, or nil if the queue is empty or that ticket belongs to open's
// session. It first removes outdated tickets, and lets open take over an expired ticket of the same host. isHeld
// is true if a writer currently has the device.
func (q *queue) firstOther(open session.Open, peer identity.NodeID, isHeld bool) *ticket {
	q.mu.Lock()
	defer q.mu.Unlock()
	id, now := open.ID, time.Now()
	q.tickets = slices.DeleteFunc(q.tickets, func(t ticket) bool {
		missedItsTurn := !isHeld && now.Sub(q.released) > t.retryWithin
		return now.After(t.expires) && (now.After(t.keptUntil) || missedItsTurn)
	})
	at := slices.IndexFunc(q.tickets, func(t ticket) bool { return t.peer == peer && now.After(t.expires) })
	if at >= 0 && !open.ReadOnly && !slices.ContainsFunc(q.tickets, func(t ticket) bool { return t.id == id }) {
		q.tickets[at].id = id
	}
	if len(q.tickets) == 0 || q.tickets[0].id == id {
		return nil
	}
	first := q.tickets[0]
	return &first
}

// leave removes id from the queue.
func (q *queue) leave(id session.ID) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.tickets = slices.DeleteFunc(q.tickets, func(t ticket) bool { return t.id == id })
}
