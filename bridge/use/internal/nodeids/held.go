package nodeids

import (
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/stream/age"
)

// maxHeld limits the bytes that wait for a Z-Wave stick's response. A program sends one frame at a time.
const maxHeld = 4096

// heldWrite holds the arguments of a call of Keeper.Send.
type heldWrite struct {
	data     []byte
	ageLimit time.Duration
	written  age.Stamp
	heldAt   age.Stamp
}

// stamp returns the stamp with which w enters the session. The whole time in the queue counts towards its outage
// age, as it would in the session's buffer.
func (w heldWrite) stamp() age.Stamp {
	heldFor, _ := w.heldAt.AgeRange()
	return w.written.AddOutageAge(max(0, heldFor-w.heldAt.OutageAge()))
}

// heldWrites is the queue of a Keeper. The zero value is empty.
type heldWrites struct {
	writes []heldWrite
	bytes  int
}

// add queues w. If the queue is then too long, it drops the oldest writes, and returns their size.
func (h *heldWrites) add(w heldWrite) (dropped int) {
	if len(w.data) == 0 {
		return 0
	}
	h.writes = append(h.writes, w)
	h.bytes += len(w.data)

	for h.bytes > maxHeld && len(h.writes) > 1 {
		dropped += len(h.writes[0].data)
		h.bytes -= len(h.writes[0].data)
		h.writes = slices.Delete(h.writes, 0, 1)
	}
	return dropped
}

// drain empties the queue, and returns its former content.
func (h *heldWrites) drain() heldWrites {
	all := *h
	*h = heldWrites{}
	return all
}
