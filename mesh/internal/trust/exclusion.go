package trust

import (
	"context"
	"slices"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/trust/keyring"
)

// excludedBy returns the issuer of a held key that has removed a node. This node gives such a node no keys,
// even if it does not honour the removal: the issuer has rotated in order to keep that node out.
//
// An issuer that may no longer rotate excludes nobody. Otherwise a stolen host could sign removals of all
// members, and so stop the rotation that locks it out.
func excludedBy(t *Trust, id identity.NodeID) (issuer identity.NodeID, isExcluded bool) {
	var issuers []identity.NodeID
	for _, k := range heldKeys(t) {
		if t.mayRotate(k.Statement.Issuer()) {
			issuers = append(issuers, k.Statement.Issuer())
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	removal, isExcluded := t.removals.Find(id, func(by identity.NodeID) bool { return slices.Contains(issuers, by) })
	return removal.Issuer(), isExcluded
}

func heldKeys(t *Trust) []keyring.Key {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.ring.Keys()
}

// Withholds compares with a member, and reports whether that member gives no keys to the hosts that a key's
// issuer has removed. Releases up to 0.6.0 do give them.
func Withholds(ctx context.Context, t *Trust, id identity.NodeID) (bool, error) {
	after, err := t.compare(ctx, id)
	return err == nil && after.Withholds, err
}
