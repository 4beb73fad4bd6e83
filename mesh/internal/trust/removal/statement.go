package removal

import (
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/serialspan/serialspan/mesh/canonical"
	"github.com/serialspan/serialspan/mesh/identity"
)

const (
	// MaxWire limits the size of an encoded statement, in bytes. It covers a map of 5 pairs (1 + 2 + 18 + 35
	// + 66 + 6) and the signature (64), with room to grow.
	MaxWire = 256
	// MaxName limits the length of the removed host's name, in bytes.
	MaxName = 63

	version = 1
	// signatureContext ensures that these signatures are not valid for any other kind of statement.
	signatureContext = "serialspan removal v1"
)

// ErrStatement is wrapped by every error of Sign and Parse.
var ErrStatement = errors.New("not a valid removal")

// Statement is an issuer's signed statement that a host is removed. It is immutable and comparable. The zero
// value removes nobody.
type Statement struct {
	node   identity.NodeID
	issuer identity.NodeID
	name   string
	key    uint32
	wire   string
}

// body is the CBOR map of a statement; doc.go has the table.
type body struct {
	Version uint64 `cbor:"1,keyasint"`
	Node    []byte `cbor:"2,keyasint"`
	Issuer  []byte `cbor:"3,keyasint"`
	Name    string `cbor:"4,keyasint,omitempty"`
	Key     uint32 `cbor:"5,keyasint,omitempty"`
}

// Sign returns a statement, signed by id, that removes node. name is only for display, and is omitted if it
// is too long or not valid UTF-8.
func Sign(id *identity.Identity, cluster identity.ClusterID, node identity.NodeID, name string) (Statement, error) {
	return SignWithKey(id, cluster, node, name, 0)
}

// SignWithKey is like Sign, but also states the number of the issuer's newest secret. See Statement.KeyNumber.
func SignWithKey(id *identity.Identity, cluster identity.ClusterID, node identity.NodeID, name string, key uint32) (Statement, error) {
	if node.IsZero() || node == id.ID() {
		return Statement{}, fmt.Errorf("sign removal: %w: a host cannot remove itself", ErrStatement)
	}
	if len(name) > MaxName || !utf8.ValidString(name) {
		name = ""
	}
	text, err := encoder.Marshal(body{Version: version, Node: node[:], Issuer: id.Public(), Name: name, Key: key})
	if err != nil {
		return Statement{}, fmt.Errorf("sign removal: %w", err)
	}
	wire := append(text, id.Sign(signatureContext, slices.Concat(cluster[:], text))...)
	return Statement{node: node, issuer: id.ID(), name: name, key: key, wire: string(wire)}, nil
}

// Parse reads and verifies the wire form of a statement of cluster. The error
// wraps ErrStatement.
func Parse(cluster identity.ClusterID, wire []byte) (Statement, error) {
	fail := func(why string) (Statement, error) {
		return Statement{}, fmt.Errorf("parse removal: %w: %s", ErrStatement, why)
	}

	if len(wire) > MaxWire || len(wire) <= ed25519.SignatureSize {
		return fail(fmt.Sprintf("%d bytes", len(wire)))
	}
	text, signature := wire[:len(wire)-ed25519.SignatureSize], wire[len(wire)-ed25519.SignatureSize:]
	var b body
	if err := decoder.Unmarshal(text, &b); err != nil {
		return fail(err.Error())
	}

	switch {
	case b.Version != version:
		return fail(fmt.Sprintf("version %d", b.Version))
	case len(b.Node) != identity.NodeIDLen || len(b.Issuer) != ed25519.PublicKeySize || len(b.Name) > MaxName:
		return fail("a field has the wrong length")
	case !identity.Verify(b.Issuer, signatureContext, slices.Concat(cluster[:], text), signature):
		return fail("the signature is invalid")
	}

	s := Statement{node: identity.NodeID(b.Node), issuer: identity.NodeIDOf(b.Issuer), name: b.Name, key: b.Key, wire: string(wire)}
	if s.node == s.issuer || s.node.IsZero() {
		return fail("a host cannot remove itself")
	}
	return s, nil
}

// Node returns the removed host.
func (s Statement) Node() identity.NodeID { return s.node }

// Issuer returns the host that signed the statement.
func (s Statement) Issuer() identity.NodeID { return s.issuer }

// Name returns the display name of the removed host. It may be empty.
func (s Statement) Name() string { return s.name }

// KeyNumber returns the number of the newest secret that the removed host may have got from the issuer. If it is 0,
// the removal applies only on the issuer and on the members that list it as an administrator.
func (s Statement) KeyNumber() uint32 { return s.key }

// Wire returns a copy of the wire form, at most MaxWire bytes.
func (s Statement) Wire() []byte { return []byte(s.wire) }

func (s Statement) hash() [sha256.Size]byte { return sha256.Sum256([]byte(s.wire)) }

var (
	encoder = canonical.Encoder()
	decoder = canonical.Decoder(canonical.Limits{Levels: 4, Elements: 16, Pairs: 16})
)
