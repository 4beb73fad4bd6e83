package trust

import (
	"crypto/sha256"
	"slices"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/chans"
	"github.com/serialspan/serialspan/mesh/internal/trust/removal"
)

// fingerprint identifies a host's newest secret, its removals and the returned hosts. Unlike the digest in a hint, it
// does not change when the host begins to use a secret that it already has.
type fingerprint [sha256.Size]byte

func (s snapshot) fingerprint() fingerprint {
	newest := s.keys[0].Secret.Hash()
	all := slices.Concat(newest[:], s.hello.Removals[:])
	for _, id := range s.returned {
		all = append(all, id[:]...)
	}
	return sha256.Sum256(all)
}

// noteShared records that a comparison has given a member everything in ours.
func (s *Scheduler) noteShared(id identity.NodeID, ours snapshot) {
	t := s.trust
	own := s.countOwn(ours.removals)

	t.mu.Lock()
	if len(s.shared) >= maxPlanEntries {
		clear(s.shared) // at worst, HasNewsFor causes some unnecessary comparisons
		clear(s.ownShared)
	}
	s.shared[id] = ours.fingerprint()
	hasMore := own > s.ownShared[id]
	if hasMore {
		s.ownShared[id] = own
	}
	t.mu.Unlock()

	if hasMore {
		t.cfg.OnChange()
	}
}

// HasOwnRemovals reports whether a comparison since this host's start has shown that a member has every removal
// that this host has signed. Counting them is enough, because a removal is never deleted.
func (s *Scheduler) HasOwnRemovals(id identity.NodeID) bool {
	t := s.trust
	own := s.countOwn(t.statements())
	t.mu.Lock()
	defer t.mu.Unlock()
	return s.ownShared[id] >= own
}

// countOwn returns how many of the removals this host has signed.
func (s *Scheduler) countOwn(removals []removal.Statement) (n int) {
	for _, statement := range removals {
		if statement.Issuer() == s.trust.self {
			n++
		}
	}
	return n
}

// HasNewsFor reports whether this host has learned of a secret or a removal since its last comparison with a member.
// If there has been no comparison, a hub counts only what it has learned since its start, and any other host
// counts everything.
func (s *Scheduler) HasNewsFor(id identity.NodeID) bool {
	t := s.trust
	current, isHub := t.snapshot().fingerprint(), t.cfg.View().IsHub

	t.mu.Lock()
	defer t.mu.Unlock()
	shared, hasCompared := s.shared[id]
	if !hasCompared && isHub {
		shared = s.atStart
	}
	return shared != current
}

// Deliver starts a comparison with a member now, and retries it while the member is alive. It does not block.
func (s *Scheduler) Deliver(id identity.NodeID) {
	t := s.trust
	t.mu.Lock()
	defer t.mu.Unlock()
	s.deliveries.add(id, t.now())
	s.compareAt[id] = t.now()
	chans.Signal(s.wake)
}
