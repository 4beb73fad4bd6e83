package keyring

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/serialspan/serialspan/mesh/identity"
)

const (
	// AcceptedAge is how many key numbers older than the one in use a secret may be
	// at most, and still let a former member in. The statements set the actual limit.
	AcceptedAge = 8
	// impliedAge is the limit of a statement that names no oldest key. Releases up to 0.6.0
	// never accept more, so a larger value would revive keys that they have dropped.
	impliedAge = 2
	// AnsweredAge is up to which age the holder of a secret is told that it is too
	// old. Holders of older ones get no answer. Each further key is tried on every junk datagram.
	AnsweredAge = 12

	// maxAhead bounds how far a secret may be ahead of the newest one here:
	// nobody can use up the key numbers in a few steps.
	maxAhead = AcceptedAge
	// maxPerNumber bounds the secrets of one key number, made at the same time.
	maxPerNumber = 3
	// maxKnown bounds the former members remembered.
	maxKnown = 4096
)

// Errors of Ring.Add.
var (
	// ErrCluster: the secret is that of another cluster.
	ErrCluster = errors.New("secret belongs to a different cluster")
	// ErrAhead: the key number is too far ahead to be believed.
	ErrAhead = errors.New("key number too far ahead")
	// ErrOld: the secret is older than those accepted.
	ErrOld = errors.New("secret too old")
)

// Key is a secret of the cluster.
type Key struct {
	Secret    identity.Secret
	Statement Statement // says who made it
	InUse     bool      // false: offered, so members have it but do not use it yet
}

// update takes over what another copy of the same secret adds, and reports whether there was anything.
func (k *Key) update(other Key) (changed bool) {
	if other.InUse && !k.InUse {
		k.InUse = true
		changed = true
	}
	if other.Statement.NamesOldest() && !k.Statement.NamesOldest() {
		k.Statement = other.Statement
		changed = true
	}
	return changed
}

// TooOldKey is what the ring keeps of a secret that is too old. It opens the join
// message of a member that still has this secret, to tell it so.
type TooOldKey struct {
	Number  uint32
	JoinKey [32]byte
}

// Ring holds the secrets of one member. It is not safe for concurrent use. The
// zero value is not usable; use New or Unmarshal.
type Ring struct {
	cluster identity.ClusterID
	keys    []Key                      // newest first, none older than Oldest
	tooOld  []TooOldKey                // newest first
	known   map[identity.NodeID]uint32 // the newest key number under which a node was a member
}

// New makes a ring with one secret, in use.
func New(first Key) *Ring {
	first.InUse = true
	return &Ring{cluster: first.Secret.Cluster, keys: []Key{first}, known: make(map[identity.NodeID]uint32)}
}

// Clone returns a copy that changes apart from r.
func (r *Ring) Clone() *Ring {
	return &Ring{cluster: r.cluster, keys: slices.Clone(r.keys), tooOld: slices.Clone(r.tooOld), known: maps.Clone(r.known)}
}

// Current returns the newest secret in use.
func (r *Ring) Current() Key {
	return r.keys[slices.IndexFunc(r.keys, func(k Key) bool { return k.InUse })]
}

// Next returns the newest secret, if it is offered and not in use yet.
func (r *Ring) Next() (Key, bool) {
	if first := r.keys[0]; !first.InUse {
		return first, true
	}
	return Key{}, false
}

// Keys returns all secrets that are accepted, newest first.
func (r *Ring) Keys() []Key { return slices.Clone(r.keys) }

// TooOld returns the join keys of secrets up to AnsweredAge that are not accepted,
// newest first.
func (r *Ring) TooOld() []TooOldKey { return slices.Clone(r.tooOld) }

// Find returns an accepted secret by its hash.
func (r *Ring) Find(hash [sha256.Size]byte) (Key, bool) {
	i := slices.IndexFunc(r.keys, func(k Key) bool { return k.Secret.Hash() == hash })
	if i < 0 {
		return Key{}, false
	}
	return r.keys[i], true
}

// Oldest returns the smallest key number that is accepted.
func (r *Ring) Oldest() uint32 {
	oldest := older(r.Current().Secret.KeyNumber, AcceptedAge)
	for _, k := range r.keys {
		if k.InUse {
			oldest = max(oldest, k.Statement.oldestAccepted())
		}
	}
	return oldest
}

// OldestAfter returns the oldest key number that a rotation to number signs. It is never below
// Oldest, so a key that was dropped stays dropped.
func (r *Ring) OldestAfter(number uint32) uint32 {
	return max(1, r.Oldest(), older(number, AcceptedAge))
}

// older returns the key number that is age rotations older than number, or 0 if there is none.
func older(number, age uint32) uint32 { return number - min(number, age) }

// Add adds a secret. If the ring has it as offered and k is in use, it is in use from now
// on. A statement that names the oldest key replaces one that does not. changed reports whether the ring changed. The error wraps ErrCluster, ErrAhead,
// ErrOld or ErrStatement.
func (r *Ring) Add(k Key) (changed bool, err error) {
	switch {
	case k.Secret.Cluster != r.cluster:
		err = ErrCluster
	case !k.Statement.Matches(k.Secret):
		err = ErrStatement
	case k.Secret.KeyNumber < r.Oldest():
		err = ErrOld
	case k.Secret.KeyNumber > r.keys[0].Secret.KeyNumber && k.Secret.KeyNumber-r.keys[0].Secret.KeyNumber > maxAhead:
		err = ErrAhead
	}
	if err != nil {
		return false, fmt.Errorf("accept key number %d: %w", k.Secret.KeyNumber, err)
	}
	return r.add(k), nil
}

func (r *Ring) add(k Key) (changed bool) {
	i, found := slices.BinarySearchFunc(r.keys, k, func(a, b Key) int { return b.Secret.Compare(a.Secret) })
	if found {
		if !r.keys[i].update(k) {
			return false
		}
	} else {
		r.keys = slices.Insert(r.keys, i, k)
	}
	r.trim()
	_, kept := r.Find(k.Secret.Hash())
	return kept
}

// trim drops secrets that are too old, offered ones that are older than the one in use,
// and those over a bound.
func (r *Ring) trim() {
	current, oldest := r.Current().Secret, r.Oldest()
	perNumber := make(map[uint32]int)
	r.keys = slices.DeleteFunc(r.keys, func(k Key) bool {
		n := k.Secret.KeyNumber
		perNumber[n]++
		switch {
		case n < oldest:
			r.tooOld = append(r.tooOld, TooOldKey{n, k.Secret.JoinKey()})
			return true
		case k.InUse && k.Secret == current:
			return false
		}
		isOutdatedOffer := !k.InUse && k.Secret.Compare(current) < 0
		return isOutdatedOffer || perNumber[n] > maxPerNumber
	})
	slices.SortStableFunc(r.tooOld, func(a, b TooOldKey) int { return cmp.Compare(b.Number, a.Number) })
	r.tooOld = slices.Compact(r.tooOld)
	clear(perNumber)
	r.tooOld = slices.DeleteFunc(r.tooOld, func(k TooOldKey) bool {
		perNumber[k.Number]++
		isAccepted := slices.ContainsFunc(r.keys, func(held Key) bool { return held.Secret.JoinKey() == k.JoinKey })
		isAnswered := k.Number < current.KeyNumber && current.KeyNumber-k.Number <= AnsweredAge
		return isAccepted || !isAnswered || perNumber[k.Number] > maxPerNumber
	})
	maps.DeleteFunc(r.known, func(_ identity.NodeID, n uint32) bool { return n < oldest })
}

// RememberMembers notes who is a member while the present secret is in use. It reports
// whether the ring changed.
func (r *Ring) RememberMembers(members []identity.NodeID) (changed bool) {
	n := r.Current().Secret.KeyNumber
	for _, id := range members {
		was, known := r.known[id]
		isUpToDate := known && was >= n
		lacksRoom := !known && len(r.known) >= maxKnown
		if isUpToDate || lacksRoom {
			continue
		}
		r.known[id] = n
		changed = true
	}
	return changed
}

// WasMember reports whether a node was a member under a secret that is accepted.
func (r *Ring) WasMember(id identity.NodeID) bool {
	_, known := r.known[id]
	return known
}

// Forget removes a node from the known members: an old secret no longer lets it in.
func (r *Ring) Forget(id identity.NodeID) { delete(r.known, id) }
