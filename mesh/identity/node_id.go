package identity

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base32"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// NodeIDLen is the length of a NodeID in bytes. 128 bits make a second
// preimage infeasible and keep the header of a relayed datagram at 17 bytes.
const NodeIDLen = 16

// ErrNodeID is wrapped by every error of ParseNodeID.
var ErrNodeID = errors.New("not a NodeID")

// lowerBase32 is RFC 4648 section 6 in lower case without padding: safe in
// host names, file names and shells, and it has no look-alike 0/O or 1/l.
var lowerBase32 = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)

// NodeID names a member: the truncated hash of its Ed25519 identity key. The
// zero value names nobody. It is comparable and usable as a map key.
type NodeID [NodeIDLen]byte

// NodeIDOf returns the NodeID that belongs to an identity key.
func NodeIDOf(key ed25519.PublicKey) NodeID {
	sum := labelled("serialspan node id v1", key)
	return NodeID(sum[:NodeIDLen])
}

// String returns the 26-character text form.
func (id NodeID) String() string { return lowerBase32.EncodeToString(id[:]) }

// shortLen is the length of the short text form.
const shortLen = 8

// Short returns the first 8 characters of the text form, for tables and logs.
// It is enough to distinguish the members of one cluster, but it proves nothing.
func (id NodeID) Short() string { return id.String()[:shortLen] }

// Matches reports whether a word that a person has typed means the member with this NodeID and name. The
// word is the name, or at least the Short form of the NodeID, in either case. A whole NodeID never counts
// as a name, because a member can choose any name.
func (id NodeID) Matches(word, name string) bool {
	if whole, err := ParseNodeID(word); err == nil {
		return id == whole
	}
	if word != "" && word == name {
		return true
	}
	return len(word) >= shortLen && strings.HasPrefix(id.String(), strings.ToLower(word))
}

// IsZero reports whether id names nobody.
func (id NodeID) IsZero() bool { return id == NodeID{} }

// Compare orders NodeIDs as unsigned big-endian numbers. "The smaller NodeID"
// of a pair, in every tie-break of the mesh, is the one that compares less.
func (id NodeID) Compare(other NodeID) int { return bytes.Compare(id[:], other[:]) }

// MarshalText implements encoding.TextMarshaler.
func (id NodeID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (id *NodeID) UnmarshalText(text []byte) error {
	parsed, err := ParseNodeID(string(text))
	if err != nil {
		return err
	}
	*id = parsed
	return nil
}

// UnmarshalBinary implements encoding.BinaryUnmarshaler for CBOR decoders. Without it they
// would accept any number of bytes as a NodeID.
func (id *NodeID) UnmarshalBinary(data []byte) error {
	if len(data) != NodeIDLen {
		return fmt.Errorf("%w: %d bytes", ErrNodeID, len(data))
	}
	*id = NodeID(data)
	return nil
}

// ParseNodeID reads the 26-character text form in either case.
func ParseNodeID(s string) (NodeID, error) {
	want := lowerBase32.EncodedLen(NodeIDLen)
	if len(s) != want {
		return NodeID{}, fmt.Errorf("parse NodeID %q: %w: want %d characters, have %d", s, ErrNodeID, want, len(s))
	}
	raw, err := lowerBase32.DecodeString(strings.ToLower(s))
	if err != nil || lowerBase32.EncodeToString(raw) != strings.ToLower(s) {
		return NodeID{}, fmt.Errorf("parse NodeID %q: %w: only the letters a-z and digits 2-7 are allowed", s, ErrNodeID)
	}
	return NodeID(raw), nil
}

// labelled returns SHA-256(label ‖ 0x00 ‖ data): the label keeps hashes of
// different purposes apart.
func labelled(label string, data []byte) [sha256.Size]byte {
	return sha256.Sum256(slices.Concat([]byte(label), []byte{0}, data))
}
