package use

import (
	"bytes"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/modbus"
)

// A write to a Modbus TCP server can wait behind a slow read for longer than its client's timeout. This file
// withdraws such a write if the client disconnects or retries. Only the owner knows whether a write is still
// unsent, so the consumer asks it with session.Control.Replaces, which has no effect on a write that was sent.

// mayHaveTimedOut reports whether a client's timeout may have expired since its latest request. A pause of this
// process restarts the wait, because the client may have disconnected or written at any time during the pause.
func (u *Use) mayHaveTimedOut(latest time.Time) bool {
	return time.Since(latest) >= modbus.MinClientTimeout && u.reporter.pauses.Left(modbus.MinClientTimeout) <= 0
}

// retriedByLocked returns the number of the write that r repeats, if that write is the only outstanding request of
// r's client. Otherwise it returns 0. r must not be in q.waiting yet.
func (q *requests) retriedByLocked(r *request) uint64 {
	var outstanding []*request
	for _, old := range q.waiting {
		if old.client == r.client {
			outstanding = append(outstanding, old)
		}
	}
	if len(outstanding) != 1 || modbus.IsRead(r.frame) || !bytes.Equal(outstanding[0].frame, r.frame) {
		return 0
	}
	return outstanding[0].number
}

// abandonWrites withdraws the writes of a client that has disconnected after its timeout.
func (q *requests) abandonWrites(client uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, r := range q.waiting {
		if r.client == client && !r.isKept && !modbus.IsRead(r.frame) {
			r.isAbandoned = true
		}
	}
	q.withdrawLocked()
}

// keepWrites protects the writes of a program that closed without waiting for a response. The next program may have
// the same client number, and its timeout must not withdraw those writes.
func (q *requests) keepWrites(client uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, r := range q.waiting {
		if r.client == client {
			r.isKept = true
		}
	}
}

// withdrawLocked withdraws the writes that were retried or abandoned, if the device is a Modbus TCP server. It is
// called again before requests are sent, because the kind of device is unknown before the first ACCEPT, and because
// the link may have been full.
func (q *requests) withdrawLocked() {
	if !q.bus.Server {
		return
	}

	for _, r := range slices.Clone(q.waiting) {
		if r.retries != 0 && r.link == nil {
			r.replaces = r.retries
			r.retries = 0
			q.replaceLocked(r)
		}
	}

	// The owner may send a write between two cancellations. The latest write is cancelled first, so that the server
	// never receives a write without the writes that came before it.
	for _, r := range slices.Backward(slices.Clone(q.waiting)) {
		if !r.isAbandoned {
			continue
		}
		if !q.cancelLocked(r) {
			return
		}
		r.isAbandoned = false
	}
}
