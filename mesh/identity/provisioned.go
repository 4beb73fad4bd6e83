package identity

import (
	"crypto/ed25519"
	"crypto/subtle"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/mesh/spelling"
)

const (
	identityPrefix   = "ssk1"
	identityCheckLen = 8 // makes the length a multiple of 5 bytes, which base32 encodes without spare bits
)

// ErrIdentity is wrapped by every error of Parse. The errors never quote the text.
var ErrIdentity = errors.New("not an identity")

// Text returns the text form that Parse reads, 68 characters. It contains the private key.
func (i *Identity) Text() string {
	seed := i.Private().Seed()
	return identityPrefix + lowerBase32.EncodeToString(slices.Concat(seed, identityChecksum(seed)))
}

func identityChecksum(seed []byte) []byte {
	sum := labelled("serialspan identity checksum v1", seed)
	return sum[:identityCheckLen]
}

// Parse reads an identity that is provisioned for a host. text is either the form of Text, or the content of a key
// file from any machine. Parse ignores lines that begin with '#', white space, a byte order mark, and quotes around
// the text, which may be in UTF-16.
func Parse(text string) (*Identity, error) {
	var lines []string
	for line := range strings.Lines(spelling.Unquote(string(spelling.Text([]byte(text))))) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			lines = append(lines, strings.ToLower(line))
		}
	}

	if slices.ContainsFunc(lines, spelling.HasFileMarks) {
		return nil, problem.Advise(fmt.Errorf("%w: it contains a control character", ErrIdentity), "save the file as plain text in UTF-8")
	}

	var (
		id  *Identity
		err error
	)
	if slices.ContainsFunc(lines, func(line string) bool { return strings.HasPrefix(line, "seed ") }) {
		id, _, err = parseIdentityFile(strings.Join(lines, "\n"))
	} else {
		id, err = parseIdentityText(strings.Join(strings.Fields(strings.Join(lines, "")), ""))
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrIdentity, err)
	}
	return id, nil
}

// parseIdentityText reads the form of Text, in lower case and without white space.
func parseIdentityText(text string) (*Identity, error) {
	const size = ed25519.SeedSize + identityCheckLen
	encoded, hasPrefix := strings.CutPrefix(text, identityPrefix)
	_, nodeErr := ParseNodeID(text)
	switch want := lowerBase32.EncodedLen(size); {
	case text == "":
		return nil, errors.New("it is empty, or has only a comment")
	case nodeErr == nil:
		return nil, errors.New("this is a NodeID, which lacks the private key")
	case strings.HasPrefix(text, secretPrefix):
		return nil, errors.New("this is a cluster secret")
	case !hasPrefix:
		return nil, wrongPrefix(text, identityPrefix)
	case len(encoded) != want:
		return nil, fmt.Errorf("want %d characters after %q, have %d", want, identityPrefix, len(encoded))
	}

	raw, err := lowerBase32.DecodeString(encoded)
	if err != nil || len(raw) != size {
		return nil, errors.New("only the letters a-z and digits 2-7 are allowed")
	}
	seed := raw[:ed25519.SeedSize]
	if subtle.ConstantTimeCompare(identityChecksum(seed), raw[ed25519.SeedSize:]) != 1 {
		return nil, errors.New("the checksum does not match, so a character is wrong")
	}
	return FromSeed([ed25519.SeedSize]byte(seed)), nil
}

// ReadFile reads an identity from a file with a text that Parse accepts. If others than the file's owner can read
// it, ReadFile fails with an error that wraps ErrExposed.
func ReadFile(path string) (*Identity, error) {
	data, err := readPrivate(path)
	if err != nil {
		return nil, fmt.Errorf("read identity %q: %w", path, err)
	}
	id, err := Parse(string(data))
	if err != nil {
		return nil, fmt.Errorf("read identity %q: %w", path, err)
	}
	return id, nil
}
