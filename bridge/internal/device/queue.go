package device

import (
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/link"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// Consumers that wait for a device in use get it in the order in which they asked.
const (
	// openWaitTimeout is how long an OPEN waits before its answer is "busy". It is shorter
	// than a consumer waits for an answer.
	openWaitTimeout = 3 * time.Second
	// ticketLife is how long a consumer keeps its place after its last OPEN: one
	// waitPatience, and twice the longest pause between its attempts.
	ticketLife = openWaitTimeout + 2*link.MaxRedialPause
)

// How many places the queue of a device has. A consumer without a place is told that the device is busy,
// and gets a place at a later attempt.
const (
	maxTicketsPerNode   = 256
	maxTicketsPerDevice = 1024
)

// ticket is a consumer's place in the queue.
type ticket struct {
	id      session.ID
	peer    identity.NodeID
	expires time.Time // unless it asks again

	// On a metered line the consumer stops asking, and its ticket rests from ends until kept. Any program of
	// its host may then take the ticket over. It must ask within answerTime after the device has become free.
	keptUntil   time.Time
	retryWithin time.Duration
}

// queue has the consumers that wait for the device. The zero value is empty.
type queue struct {
	mu       sync.Mutex
	tickets  []ticket
	released time.Time // when a session that may write last ended
}

// enter gives a session a place, or renews the place that it has. The refusal and the next OPEN
// take roundTrip. enter returns false if there is no room.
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
	if isMetered { // the next OPEN needs handshakes first
		t.keptUntil = t.expires.Add(session.PlaceKept)
		t.retryWithin = ticketLife + link.LostRoundTrips*roundTrip
	}
	return true
}

// hasRoomLocked reports whether the peer may have another place. mu is held.
func (q *queue) hasRoomLocked(peer identity.NodeID) bool {
	ofPeer := 0
	for _, t := range q.tickets {
		if t.peer == peer {
			ofPeer++
		}
	}
	return ofPeer < maxTicketsPerNode && len(q.tickets) < maxTicketsPerDevice
}

// noteRelease notes that the device may have become free.
func (q *queue) noteRelease() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.released = time.Now()
}

// firstOther returns the first ticket of the queue if it belongs to another session than that of open;
// otherwise nil. isHeld says that a session has the device.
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
