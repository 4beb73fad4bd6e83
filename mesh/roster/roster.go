package roster

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/serialspan/serialspan/mesh/identity"
)

// MaxRecords is the maximum number of records in a Roster or a members list. Without a limit, a holder
// of the secret could fill the memory of every member with invented identities.
const MaxRecords = 4096

// Outcome describes what Roster.Merge did with a record.
type Outcome int

const (
	// Same means that the roster already holds an identical record.
	Same Outcome = iota
	// Older means that the roster already holds a newer record of the node.
	Older
	// Added means that the record was stored as the first record of the node.
	Added
	// Newer means that the record replaced an older record of the node.
	Newer
	// Own means that another process created a record of this node that is not older than ours. The
	// roster does not store it. This happens after a disk was restored or cloned.
	Own
	// Full means that the record is from a new node, and was not stored because the roster is full.
	Full
)

// String returns the outcome's name in lower case.
func (o Outcome) String() string {
	names := [...]string{"same", "older", "added", "newer", "own", "full"}
	if o < 0 || int(o) >= len(names) {
		return "unknown"
	}
	return names[o]
}

// Roster holds the newest record of every known member, this node's own
// included. It is safe for concurrent use: one mutex guards all of it. The
// zero value is not usable; use New.
type Roster struct {
	mu      sync.Mutex
	self    Signed
	records map[identity.NodeID]Signed // the records of all other nodes
}

// New creates the roster of the node whose newest record is self. If the node has no record yet, pass
// the zero Signed, and call SetSelf before the first Merge.
func New(self Signed) *Roster {
	return &Roster{self: self, records: make(map[identity.NodeID]Signed)}
}

// SetSelf replaces this node's own record. Call it before the record is sent
// to anyone.
func (r *Roster) SetSelf(self Signed) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.self = self
	delete(r.records, self.ID())
}

// Self returns this node's own record.
func (r *Roster) Self() Signed {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.self
}

// Merge stores s if it is the newest record of its node. Merging is commutative, associative and
// idempotent as long as the roster is not full.
func (r *Roster) Merge(s Signed) Outcome {
	r.mu.Lock()
	defer r.mu.Unlock()

	id := s.ID()
	if s.IsZero() {
		return Older
	}
	if id == r.self.ID() {
		return r.mergeOwn(s)
	}

	held, known := r.records[id]
	order := Compare(s, held)
	switch {
	case known && order == 0:
		return Same
	case known && order < 0:
		return Older
	case !known && len(r.records) >= MaxRecords:
		return Full
	}

	r.records[id] = s
	if known {
		return Newer
	}
	return Added
}

// mergeOwn classifies a record of this node. It never stores the record, because only SetSelf changes
// our own record.
func (r *Roster) mergeOwn(s Signed) Outcome {
	switch {
	case foreign(r.self, s):
		return Own
	case Compare(s, r.self) == 0:
		return Same
	}
	return Older
}

// Get returns the newest record of a node.
func (r *Roster) Get(id identity.NodeID) (Signed, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.self.IsZero() && id == r.self.ID() {
		return r.self, true
	}
	s, ok := r.records[id]
	return s, ok
}

// NameOf returns a node's name for display. If the node is unknown, it returns the short form of its
// NodeID.
func (r *Roster) NameOf(id identity.NodeID) string {
	if s, known := r.Get(id); known {
		return s.Record().Name
	}
	return id.Short()
}

// All returns every record, this node's own included, by ascending NodeID.
func (r *Roster) All() []Signed {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := r.others()
	if !r.self.IsZero() {
		all = append(all, r.self)
	}
	slices.SortFunc(all, byID)
	return all
}

// others returns the records of all other nodes, in no particular order.
func (r *Roster) others() []Signed {
	all := make([]Signed, 0, len(r.records)+1)
	return slices.AppendSeq(all, maps.Values(r.records))
}

// Remove deletes the record of a node, and reports whether there was one. It never deletes this node's
// own record.
func (r *Roster) Remove(id identity.NodeID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, known := r.records[id]
	delete(r.records, id)
	return known
}

func byID(a, b Signed) int { return a.ID().Compare(b.ID()) }

// foreign reports whether held is a record of this node from another process, and is not older than ours.
func foreign(ours, held Signed) bool {
	if ours.IsZero() || held.IsZero() || ours.v.id != held.v.id || ours.v.record.Start == held.v.record.Start {
		return false
	}
	return cmp.Or(
		cmp.Compare(held.v.record.Epoch, ours.v.record.Epoch),
		cmp.Compare(held.v.record.Sequence, ours.v.record.Sequence),
	) >= 0
}
