package modbus

import (
	"bytes"
	"slices"
	"time"
)

// maxQueue is the maximum number of queued requests for each consumer.
const maxQueue = 256

// Request is a Modbus request from a consumer. Values of the type C identify consumers.
type Request[C comparable] struct {
	From   C
	Client uint64 // identifies one of the consumer's programs; programs take turns on the bus
	Number uint64 // identifies the request; chosen by the consumer
	// Replaces is the Number of the request that an RTU program has given up by sending this one, or 0.
	Replaces uint64
	Frame    []byte        // must be a valid RTU frame; see IsFrame
	Until    time.Duration // the request is sent before this time or not at all; may be Never
	// Hurry is the time by which the program should be told that its unit is silent, or 0 if there is no such
	// deadline.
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
	rank     uint64 // the client's position in the round robin; the lowest goes next

	// These fields are set while the request is in flight.
	isAbandoned bool        // the client has disconnected or has sent a newer request
	rejected    Heard       // the last response that was rejected for this request
	resentFor   []HeardKind // the causes for which the request was put back into the queue
}

func (e *entry[C]) client() client[C] { return client[C]{e.From, e.Client} }

// replaces reports whether the program that sent old has replaced it with e.
func (e *entry[C]) replaces(old *entry[C]) bool {
	return e.Replaces != 0 && e.From == old.From && e.Replaces == old.Number
}

// repeats reports whether e replaces old and has an identical frame.
func (e *entry[C]) repeats(old *entry[C]) bool {
	return e.replaces(old) && bytes.Equal(e.Frame, old.Frame)
}

// queue holds the waiting requests in order of arrival, and tracks whose turn it is.
type queue[C comparable] struct {
	waiting  []*entry[C]
	lastRank uint64
}

// add queues a request. A client that already has queued requests keeps its rank. add returns false if the consumer
// has too many requests.
func (q *queue[C]) add(e *entry[C]) bool {
	q.lastRank++
	e.rank = q.lastRank
	count := 0
	for _, old := range q.waiting {
		if old.From == e.From {
			count++
		}
		if old.client() == e.client() {
			e.rank = old.rank
		}
	}
	if count < maxQueue {
		q.waiting = append(q.waiting, e)
	}
	return count < maxQueue
}

// remove removes the requests for which matches returns true, and returns them.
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

// moveToBack moves a client behind all other waiting clients.
func (q *queue[C]) moveToBack(c client[C]) {
	q.lastRank++
	for _, e := range q.waiting {
		if e.client() == c {
			e.rank = q.lastRank
		}
	}
}

// ready returns the requests that may be sent now, in order of arrival, and the time at which the next of the others
// becomes ready. freeAt returns the earliest time for a request. No request overtakes a write from the same client.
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

// nextRead returns the first read of the client whose turn it is, or nil if no read is ready.
func nextRead[C comparable](ready []*entry[C]) (next *entry[C]) {
	for _, e := range ready {
		if e.isRead && (next == nil || e.rank < next.rank) {
			next = e
		}
	}
	return next
}
