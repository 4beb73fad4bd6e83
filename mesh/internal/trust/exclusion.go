package trust

import (
	"context"
	"slices"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/trust/keyring"
)

// excludedBy reports whether the issuer of one of our keys has removed host id, and returns that issuer. This
// host sends no keys to an excluded host, even if it does not honour the removal, because the issuer rotated
// the secret in order to lock that host out.
//
// An issuer that may no longer rotate excludes nobody. Otherwise a stolen host could sign removals of all
// members, and so stop the rotation that locks it out.
func (t *Trust) excludedBy(id identity.NodeID) (issuer identity.NodeID, isExcluded bool) {
	var issuers []identity.NodeID
	for _, k := range t.heldKeys() {
		if t.mayRotate(k.Statement.Issuer()) {
			issuers = append(issuers, k.Statement.Issuer())
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	removal, isExcluded := t.removals.Find(id, func(by identity.NodeID) bool { return slices.Contains(issuers, by) })
	return removal.Issuer(), isExcluded
}

func (t *Trust) heldKeys() []keyring.Key {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.ring.Keys()
}

// Withholds compares with a member, and reports whether that member withholds keys from the hosts that a
// key's issuer has removed. Releases up to 0.6.0 do not withhold them.
func (t *Trust) Withholds(ctx context.Context, id identity.NodeID) (bool, error) {
	after, err := t.compare(ctx, id)
	return err == nil && after.Withholds, err
}
