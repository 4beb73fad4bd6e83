package clientstore

import (
	"errors"
	"sync/atomic"
)

const (
	// storeSlots is how many terminals and clients fit into a file store. Each needs two of the 512 files that systemd's
	// unit and the keeper allow.
	storeSlots = 256
	// maxClients leaves most slots to the terminals that are attached later.
	maxClients = 64
)

var errNoSlot = errors.New("too many clients and PTYs are kept already")

// Slots limits the clients of all attachments in one file store, so that terminals come first. It is safe for
// concurrent use.
type Slots struct {
	// Terminals returns the current number of terminals. It is required.
	Terminals func() int

	used atomic.Int64
}

func (s *Slots) acquire() error {
	if int(s.used.Add(1)) > min(maxClients, storeSlots-s.Terminals()) {
		s.release()
		return errNoSlot
	}
	return nil
}

func (s *Slots) release() { s.used.Add(-1) }
