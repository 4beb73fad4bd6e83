package identity

import (
	"crypto/ed25519"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/mesh/problem"
)

// Identity is a node's long-term Ed25519 key. It is immutable and safe for
// concurrent use. It prints its NodeID only. The zero value is not usable; use
// Generate or Load.
type Identity struct {
	private hidden[ed25519.PrivateKey]
	id      NodeID
}

// Generate makes a new identity from the system's random source.
func Generate() (*Identity, error) {
	seed := make([]byte, ed25519.SeedSize)
	_, _ = rand.Read(seed) // never fails
	return FromSeed([ed25519.SeedSize]byte(seed)), nil
}

// FromSeed makes the identity of a 32-byte RFC 8032 private key seed.
func FromSeed(seed [ed25519.SeedSize]byte) *Identity {
	private := ed25519.NewKeyFromSeed(seed[:])
	return &Identity{private: hide(private), id: NodeIDOf(private.Public().(ed25519.PublicKey))}
}

// ID returns the NodeID of the identity.
func (i *Identity) ID() NodeID { return i.id }

// Public returns the public identity key, 32 bytes.
func (i *Identity) Public() ed25519.PublicKey { return i.private.show().Public().(ed25519.PublicKey) }

// String returns a form without the private key, safe for logs.
func (i *Identity) String() string { return "identity " + i.id.String() }

// GoString returns the same text as String, so that %#v does not print memory addresses.
func (i *Identity) GoString() string { return i.String() }

// Private returns the private key, for the TLS certificate of the node.
func (i *Identity) Private() ed25519.PrivateKey { return i.private.show() }

// Sign signs context ‖ 0x00 ‖ message and returns the 64-byte signature. The
// context names the kind of statement, so that a signature made for one kind
// never verifies as another; it must not contain a zero byte.
func (i *Identity) Sign(context string, message []byte) []byte {
	return ed25519.Sign(i.private.show(), signed(context, message))
}

// Verify reports whether signature is key's signature of message in context.
// It returns false for a key or signature of the wrong length.
func Verify(key ed25519.PublicKey, context string, message, signature []byte) bool {
	if len(key) != ed25519.PublicKeySize || len(signature) != ed25519.SignatureSize {
		return false
	}
	return ed25519.Verify(key, signed(context, message), signature)
}

func signed(context string, message []byte) []byte {
	return slices.Concat([]byte(context), []byte{0}, message)
}

// identityFile is the name of the key file in the state directory.
const identityFile = "identity"

// Origin says where an identity came from.
type Origin int

const (
	// Kept: read from the state directory of this machine.
	Kept Origin = iota
	// Created: the state directory had none.
	Created
	// Replaced: the state directory was created on another host, so this clone got a new identity. The
	// old key file is kept next to the new one.
	Replaced
)

// Load reads the identity kept in dir, an existing directory, or makes one.
//
// machineID is the machine's own identifier (machine-id(5)). Its hash is kept with
// the key, so that Load notices a state directory that was copied from another
// machine: with the same key, both would have one NodeID. Load then renames the
// old key file to "identity.from-another-machine" and makes a new key. If machineID
// is empty, it does not notice copies.
func Load(dir, machineID string) (*Identity, Origin, error) {
	return LoadOr(dir, machineID, Generate)
}

// LoadOr is like Load, but if dir has no identity for this machine, it stores the one that next returns. If next
// fails, LoadOr changes nothing.
func LoadOr(dir, machineID string, next func() (*Identity, error)) (*Identity, Origin, error) {
	machineID = strings.TrimSpace(machineID)
	path := filepath.Join(dir, identityFile)
	data, err := readPrivate(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		id, err := next()
		if err != nil {
			return nil, 0, err
		}
		return create(path, machineID, id, Created)
	case err != nil:
		return nil, 0, fmt.Errorf("read identity %q: %w", path, err)
	}

	id, isForeign, err := ParseFile(data, machineID)
	if err != nil {
		return nil, 0, problem.Advise(fmt.Errorf("read identity %q: %w", path, err), "restore the file, or remove it to make this host a new member")
	}
	if !isForeign {
		return id, Kept, nil
	}

	if id, err = next(); err != nil {
		return nil, 0, err
	}
	if err := os.Rename(path, path+".from-another-machine"); err != nil {
		return nil, 0, fmt.Errorf("rename identity %q, a copy from another host: %w", path, err)
	}
	return create(path, machineID, id, Replaced)
}

func create(path, machineID string, id *Identity, origin Origin) (*Identity, Origin, error) {
	if err := createFile(path, id.File(machineID)); err != nil {
		return nil, 0, fmt.Errorf("write identity %q: %w", path, err)
	}
	return id, origin, nil
}

// File returns the content of a key file that Load keeps on the machine of machineID. It contains the
// private key.
func (i *Identity) File(machineID string) []byte {
	text := "# SerialSpan identity key. Whoever reads this file can speak as this node.\n" +
		"seed " + hex.EncodeToString(i.Private().Seed()) + "\n"
	if machineID = strings.TrimSpace(machineID); machineID != "" {
		text += "machine " + machineHash(machineID) + "\n"
	}
	return []byte(text)
}

// ParseFile returns the identity in the content of a key file. isForeign says that the file was made
// on another machine than that of machineID; see Load.
func ParseFile(content []byte, machineID string) (id *Identity, isForeign bool, err error) {
	id, machine, err := parseIdentityFile(string(content))
	machineID = strings.TrimSpace(machineID)
	return id, machineID != "" && machine != "" && machine != machineHash(machineID), err
}

// parseIdentityFile reads lines of "word value"; '#' begins a comment line.
func parseIdentityFile(text string) (id *Identity, machine string, err error) {
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}

		word, value, _ := strings.Cut(line, " ")
		switch word {
		case "seed":
			seed, err := hex.DecodeString(value)
			if err != nil || len(seed) != ed25519.SeedSize {
				return nil, "", fmt.Errorf("the seed is not %d hexadecimal digits", 2*ed25519.SeedSize)
			}
			id = FromSeed([ed25519.SeedSize]byte(seed))
		case "machine":
			if hash, err := hex.DecodeString(value); err != nil || len(hash) != machineHashSize {
				return nil, "", fmt.Errorf("the machine is not %d hexadecimal digits", 2*machineHashSize)
			}
			machine = value
		default:
			// The error must not quote the line: it may be the seed.
			return nil, "", errors.New("it has a line that is neither \"seed\" nor \"machine\"")
		}
	}

	if id == nil {
		return nil, "", errors.New("it has no \"seed\" line")
	}
	return id, machine, nil
}

// machineHashSize is the length of a machineHash before it is written in hexadecimal, in bytes.
const machineHashSize = 16

// machineHash hides the machine id, which machine-id(5) wants kept private.
func machineHash(machineID string) string {
	sum := labelled("serialspan machine v1", []byte(machineID))
	return hex.EncodeToString(sum[:machineHashSize])
}
