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
func (t *Trust) noteShared(id identity.NodeID, ours snapshot) {
	own := t.countOwn(ours.removals)

	t.mu.Lock()
	if len(t.shared) >= maxPlanEntries {
		clear(t.shared) // at worst, HasNewsFor causes some unnecessary comparisons
		clear(t.ownShared)
	}
	t.shared[id] = ours.fingerprint()
	hasMore := own > t.ownShared[id]
	if hasMore {
		t.ownShared[id] = own
	}
	t.mu.Unlock()

	if hasMore {
		t.cfg.OnChange()
	}
}

// HasOwnRemovals reports whether a comparison since this host's start has shown that a member has every removal
// that this host has signed. Counting them is enough, because a removal is never deleted.
func (t *Trust) HasOwnRemovals(id identity.NodeID) bool {
	own := t.countOwn(t.statements())
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.ownShared[id] >= own
}

// countOwn returns how many of the removals this host has signed.
func (t *Trust) countOwn(removals []removal.Statement) (n int) {
	for _, s := range removals {
		if s.Issuer() == t.self {
			n++
		}
	}
	return n
}

// HasNewsFor reports whether this host has learned of a secret or a removal since its last comparison with a member.
// If there has been no comparison, a hub counts only what it has learned since its start, and any other host
// counts everything.
func (t *Trust) HasNewsFor(id identity.NodeID) bool {
	current, isHub := t.snapshot().fingerprint(), t.cfg.View().IsHub

	t.mu.Lock()
	defer t.mu.Unlock()
	shared, hasCompared := t.shared[id]
	if !hasCompared && isHub {
		shared = t.atStart
	}
	return shared != current
}

// Deliver starts a comparison with a member now, and retries it while the member is alive. It does not block.
func (t *Trust) Deliver(id identity.NodeID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.deliveries.add(id, t.now())
	t.plan.compare[id] = t.now()
	chans.Signal(t.compareWake)
}
