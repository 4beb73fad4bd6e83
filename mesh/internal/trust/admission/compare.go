package admission

import (
	"crypto/hmac"
	"crypto/sha256"
	"slices"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/trust/keyring"
)

// Tag returns the tag that identifies a secret without revealing it.
func Tag(k keyring.Key) KeyTag {
	hash := k.Secret.Hash()
	return KeyTag{Number: k.Secret.KeyNumber, Tag: [tagLen]byte(hash[:tagLen]), InUse: k.InUse}
}

// Tags returns the tags of keys, in the same order.
func Tags(keys []keyring.Key) []KeyTag {
	var all []KeyTag
	for _, k := range keys {
		all = append(all, Tag(k))
	}
	return all
}

// same reports whether two tags name one secret.
func (t KeyTag) same(other KeyTag) bool { return t.Number == other.Number && t.Tag == other.Tag }

// Holds reports whether the sender of the Hello has a secret, and whether the sender has put it in use.
func (h Hello) Holds(k keyring.Key) (held, inUse bool) {
	i := slices.IndexFunc(h.Keys, Tag(k).same)
	if i < 0 {
		return false, false
	}
	return true, h.Keys[i].InUse
}

// Newest returns the largest key number in use.
func (h Hello) Newest() (number uint32) {
	for _, k := range h.Keys {
		if k.InUse {
			number = max(number, k.Number)
		}
	}
	return number
}

// Common returns the newest of our secrets that the other side has too.
func Common(ours []keyring.Key, theirs Hello) (identity.Secret, bool) {
	for _, k := range ours {
		if held, _ := theirs.Holds(k); held {
			return k.Secret, true
		}
	}
	return identity.Secret{}, false
}

// wantsStatement reports whether the Hello asks for a statement about k that names the oldest accepted key.
func (h Hello) wantsStatement(k keyring.Key) bool {
	i := slices.IndexFunc(h.Keys, Tag(k).same)
	return i >= 0 && h.Keys[i].WantsStatement
}

// Missing returns the secrets to send to the other side. These are the secrets that it lacks, those that are
// in use here but not there, and those for which it has asked for our statement.
func Missing(ours []keyring.Key, theirs Hello) []KeyEntry {
	var entries []KeyEntry
	for _, k := range ours {
		held, inUse := theirs.Holds(k)
		lacksUse := k.InUse && !inUse
		lacksStatement := k.Statement.NamesOldest() && theirs.wantsStatement(k)
		if !held || lacksUse || lacksStatement {
			entries = append(entries, KeyEntry{Secret: k.Secret.Text(), Statement: k.Statement.Wire(), InUse: k.InUse})
		}
	}
	return entries
}

// Key parses the entry. The error wraps identity.ErrSecret or keyring.ErrStatement. Key does not check that
// the statement matches the secret.
func (k KeyEntry) Key(cluster identity.ClusterID) (keyring.Key, error) {
	secret, err := identity.ParseSecret(k.Secret)
	if err != nil {
		return keyring.Key{}, err
	}
	statement, err := keyring.ParseStatement(cluster, k.Statement)
	if err != nil {
		return keyring.Key{}, err
	}
	return keyring.Key{Secret: secret, Statement: statement, InUse: k.InUse}, nil
}

// Role is the side of an exchange.
type Role string

// The sides of an exchange.
const (
	Dialer   Role = "dialer"
	Accepter Role = "accepter"
)

// Transcript holds the opening of an exchange. The proofs cover it, so both sides must have seen the same.
type Transcript struct {
	Dialer, Accepter           identity.NodeID
	DialerHello, AccepterHello []byte // the frames, without their length prefix
}

// Prove returns the proof that the given side holds secret.
func (t Transcript) Prove(secret identity.Secret, side Role) Proof {
	h := sha256.New()
	h.Write([]byte("serialspan hand-over v1\x00"))
	h.Write(t.Dialer[:])
	h.Write(t.Accepter[:])
	for _, frame := range [][]byte{t.DialerHello, t.AccepterHello} {
		sum := sha256.Sum256(frame)
		h.Write(sum[:])
	}
	key := secret.HandOverKey()
	mac := hmac.New(sha256.New, key[:])
	mac.Write([]byte(side))
	mac.Write([]byte{0})
	mac.Write(h.Sum(nil))
	return Proof{MAC: [32]byte(mac.Sum(nil))}
}

// Verify reports whether p proves that the given side holds secret.
func (t Transcript) Verify(secret identity.Secret, side Role, p Proof) bool {
	want := t.Prove(secret, side)
	return hmac.Equal(want.MAC[:], p.MAC[:])
}
