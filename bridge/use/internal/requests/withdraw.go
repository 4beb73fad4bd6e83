package requests

import (
	"bytes"
	"slices"

	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
)

// A write to a Modbus TCP server can wait behind a slow read for longer than its client's timeout. This file
// withdraws such a write if the client disconnects or retries. Only the owner knows whether a write is still
// unsent, so the consumer asks it with session.Control.Replaces, which has no effect on a write that was sent.

// retriedByLocked returns the number of the write that r repeats, if that write is the only outstanding request of
// r's client. Otherwise it returns 0. r must not be in q.waiting yet.
func (q *Table) retriedByLocked(r *Request) uint64 {
	var outstanding []*Request
	for _, old := range q.waiting {
		if old.Client == r.Client {
			outstanding = append(outstanding, old)
		}
	}
	if len(outstanding) != 1 || modbus.IsRead(r.Frame) || !bytes.Equal(outstanding[0].Frame, r.Frame) {
		return 0
	}
	return outstanding[0].Number
}

// AbandonWrites withdraws the writes of a client that has disconnected after its timeout.
func (q *Table) AbandonWrites(client uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, r := range q.waiting {
		if r.Client == client && !r.IsKept && !modbus.IsRead(r.Frame) {
			r.isAbandoned = true
		}
	}
	q.withdrawLocked()
}

// KeepWrites protects the writes of a program that closed without waiting for a response. The next program may have
// the same client number, and its timeout must not withdraw those writes.
func (q *Table) KeepWrites(client uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, r := range q.waiting {
		if r.Client == client {
			r.IsKept = true
		}
	}
}

// withdrawLocked withdraws the writes that were retried or abandoned, if the device is a Modbus TCP server. It is
// called again before requests are sent, because the kind of device is unknown before the first ACCEPT, and because
// the link may have been full.
func (q *Table) withdrawLocked() {
	if !q.bus.Server {
		return
	}

	for _, r := range slices.Clone(q.waiting) {
		if r.retries != 0 && r.link == nil {
			r.Replaces = r.retries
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
