package modbus

import (
	"bytes"
	"slices"
	"time"
)

// maxQueue bounds the waiting requests of one consumer.
const maxQueue = 256

// Request is a request of a consumer. C identifies consumers.
type Request[C comparable] struct {
	From   C
	Client uint64 // one of the consumer's programs; each has its own turn
	Number uint64 // chosen by the consumer
	// Replaces is the Number of the request that an RTU program has given up by sending this one; 0: none.
	Replaces uint64
	Frame    []byte        // IsFrame is true for it
	Until    time.Duration // it is sent before this time, or not at all; may be Never
	// Hurry is when the program should know that its unit is silent; 0: it has no such time.
	Hurry time.Duration
}

// client identifies a program.
type client[C comparable] struct {
	from   C
	number uint64
}

// entry is a request in the queue.
type entry[C comparable] struct {
	Request[C]
	isRead   bool
	queuedAt time.Duration
	turn     uint64 // the same for all requests of a client; the lowest is next

	// While it is under way:
	isAbandoned bool        // its client has left, or has asked again
	rejected    Heard       // the last answer that did not count for it
	resentFor   []HeardKind // why it was put back into the queue
}

func (e *entry[C]) client() client[C] { return client[C]{e.From, e.Client} }

// replaces reports whether e is the next request of the program that has sent old.
func (e *entry[C]) replaces(old *entry[C]) bool {
	return e.Replaces != 0 && e.From == old.From && e.Replaces == old.Number
}

// repeats reports whether e replaces old, and asks the same.
func (e *entry[C]) repeats(old *entry[C]) bool {
	return e.replaces(old) && bytes.Equal(e.Frame, old.Frame)
}

// queue has the waiting requests in the order of their arrival, and the turns of their clients.
type queue[C comparable] struct {
	waiting  []*entry[C]
	lastTurn uint64
}

// add queues a request. Its client keeps its turn. It returns false if the consumer has too many.
func (q *queue[C]) add(e *entry[C]) bool {
	q.lastTurn++
	e.turn = q.lastTurn
	count := 0
	for _, old := range q.waiting {
		if old.From == e.From {
			count++
		}
		if old.client() == e.client() {
			e.turn = old.turn
		}
	}
	if count < maxQueue {
		q.waiting = append(q.waiting, e)
	}
	return count < maxQueue
}

// remove removes the requests for which is returns true, and returns them.
func (q *queue[C]) remove(matches func(*entry[C]) bool) (removed []*entry[C]) {
	q.waiting = slices.DeleteFunc(q.waiting, func(e *entry[C]) bool {
		if !matches(e) {
			return false
		}
		removed = append(removed, e)
		return true
	})
	return removed
}

// endTurn puts a client behind all that wait now.
func (q *queue[C]) endTurn(c client[C]) {
	q.lastTurn++
	for _, e := range q.waiting {
		if e.client() == c {
			e.turn = q.lastTurn
		}
	}
}

// ready returns the requests that may be sent now, in the order of their arrival, and when the next of
// the others may. No request passes a write of its own client. freeAt says when else a request may be sent.
func (q *queue[C]) ready(now time.Duration, freeAt func(*entry[C]) time.Duration) (ready []*entry[C], wake time.Duration) {
	wake = Never
	var writing []client[C]
	for _, e := range q.waiting {
		if slices.Contains(writing, e.client()) {
			continue
		}
		if !e.isRead {
			writing = append(writing, e.client())
		}
		if at := freeAt(e); at > now {
			wake = min(wake, at)
		} else {
			ready = append(ready, e)
		}
	}
	return ready, wake
}

// nextRead returns the first read of the client whose turn it is; nil: there is no read.
func nextRead[C comparable](ready []*entry[C]) (next *entry[C]) {
	for _, e := range ready {
		if e.isRead && (next == nil || e.turn < next.turn) {
			next = e
		}
	}
	return next
}
