package keyring

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"

	"github.com/serialspan/serialspan/mesh/canonical"
	"github.com/serialspan/serialspan/mesh/identity"
)

const (
	// MaxStatement limits the size of an encoded statement, in bytes. It covers a map of 6 pairs (1 + 2 + 6 +
	// 35 + 6 + 35 + 2) and the signature (64), with room to grow.
	MaxStatement = 256

	statementVersion = 1
	// signatureContext ensures that these signatures are not valid for any other kind of statement.
	signatureContext = "serialspan key statement v1"
)

// ErrStatement is wrapped by every error of ParseStatement, and by the error of Ring.Add for a statement that
// does not match its secret.
var ErrStatement = errors.New("not a valid key statement")

// Statement is a signed statement that identifies the issuer of a secret. It does not contain the secret. It
// is immutable, and the zero value matches no secret.
type Statement struct {
	number uint32
	oldest uint32
	hash   [32]byte
	issuer identity.NodeID
	wire   string

	isForRemoval bool
}

// statementBody is the CBOR map of a statement; doc.go has the table.
type statementBody struct {
	Version uint64 `cbor:"1,keyasint"`
	Number  uint32 `cbor:"2,keyasint"`
	Hash    []byte `cbor:"3,keyasint"`
	Oldest  uint32 `cbor:"4,keyasint,omitempty"`
	Issuer  []byte `cbor:"5,keyasint"`

	ForRemoval bool `cbor:"6,keyasint,omitempty"`
}

// SignStatement signs the statement that id has issued secret. oldest is the smallest key number to accept
// once the secret is in use. If it is 0, the two previous keys are accepted.
func SignStatement(id *identity.Identity, secret identity.Secret, oldest uint32) (Statement, error) {
	return sign(id, secret, oldest, false)
}

// SignRemovalStatement is like SignStatement, for a secret that the removal of a host has brought about.
func SignRemovalStatement(id *identity.Identity, secret identity.Secret, oldest uint32) (Statement, error) {
	return sign(id, secret, oldest, true)
}

func sign(id *identity.Identity, secret identity.Secret, oldest uint32, forRemoval bool) (Statement, error) {
	hash := secret.Hash()
	body, err := encoder.Marshal(statementBody{
		Version: statementVersion, Number: secret.KeyNumber, Hash: hash[:], Oldest: oldest, Issuer: id.Public(), ForRemoval: forRemoval,
	})
	if err != nil {
		return Statement{}, fmt.Errorf("sign key statement: %w", err)
	}
	wire := append(body, id.Sign(signatureContext, slices.Concat(secret.Cluster[:], body))...)
	return Statement{number: secret.KeyNumber, oldest: oldest, hash: hash, issuer: id.ID(), wire: string(wire), isForRemoval: forRemoval}, nil
}

// ParseStatement reads and verifies the wire form of a statement of cluster. The
// error wraps ErrStatement.
func ParseStatement(cluster identity.ClusterID, wire []byte) (Statement, error) {
	fail := func(why string) (Statement, error) {
		return Statement{}, fmt.Errorf("parse key statement: %w: %s", ErrStatement, why)
	}

	if len(wire) > MaxStatement || len(wire) <= ed25519.SignatureSize {
		return fail(fmt.Sprintf("%d bytes", len(wire)))
	}
	text, signature := wire[:len(wire)-ed25519.SignatureSize], wire[len(wire)-ed25519.SignatureSize:]
	var body statementBody
	if err := decoder.Unmarshal(text, &body); err != nil {
		return fail(err.Error())
	}

	switch {
	case body.Version != statementVersion:
		return fail(fmt.Sprintf("version %d", body.Version))
	case body.Number == 0 || body.Oldest > body.Number:
		return fail("key number out of range")
	case len(body.Hash) != 32 || len(body.Issuer) != ed25519.PublicKeySize:
		return fail("wrong length of hash or key")
	case !identity.Verify(body.Issuer, signatureContext, slices.Concat(cluster[:], text), signature):
		return fail("the signature is invalid")
	}

	return Statement{
		number: body.Number, oldest: body.Oldest, hash: [32]byte(body.Hash),
		issuer: identity.NodeIDOf(body.Issuer), wire: string(bytes.Clone(wire)), isForRemoval: body.ForRemoval,
	}, nil
}

// Matches reports whether the statement is about secret.
func (s Statement) Matches(secret identity.Secret) bool {
	return s.wire != "" && s.number == secret.KeyNumber && s.hash == secret.Hash()
}

// NamesOldest reports whether the statement names the oldest accepted key. Only the member that created the
// secret signs such a statement. A host that reads the secret from its secret file signs a statement without
// that number.
func (s Statement) NamesOldest() bool { return s.oldest != 0 }

// DropsOlder reports whether no older key is accepted once the secret is in use.
func (s Statement) DropsOlder() bool { return s.oldest == s.number }

// IsForRemoval reports whether the removal of a host has brought the secret about, and not a request to rotate.
func (s Statement) IsForRemoval() bool { return s.isForRemoval }

// oldestAccepted returns the smallest key number that is accepted once the secret is in use.
func (s Statement) oldestAccepted() uint32 {
	if s.NamesOldest() {
		return s.oldest
	}
	return older(s.number, impliedAge)
}

// Issuer returns the host that signed the statement.
func (s Statement) Issuer() identity.NodeID { return s.issuer }

// Wire returns a copy of the wire form, at most MaxStatement bytes.
func (s Statement) Wire() []byte { return []byte(s.wire) }

var (
	encoder = canonical.Encoder()
	decoder = canonical.Decoder(canonical.Limits{Levels: 4, Elements: 16, Pairs: 16})
)
