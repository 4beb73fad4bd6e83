package beacon

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"

	"golang.org/x/crypto/chacha20poly1305"
)

// Len is the length of every beacon, in bytes.
const Len = chacha20poly1305.NonceSizeX + bodyLen + chacha20poly1305.Overhead

const (
	version   = 1
	bodyLen   = 32
	extraData = "serialspan beacon v1"
)

// Errors returned by Open.
var (
	// ErrMalformed means that the datagram is not a beacon, or that its port is 0.
	ErrMalformed = errors.New("malformed beacon")
	// ErrForeign means that the key cannot decrypt the beacon. The beacon comes from a different
	// cluster, or uses an older or newer secret.
	ErrForeign = errors.New("beacon uses a different secret")
	// ErrVersion means that the beacon was decrypted, but has an unknown version.
	ErrVersion = errors.New("beacon uses a different version")
)

// Start is a random value that identifies one run of an agent.
type Start [16]byte

// Hello is the content of a beacon.
type Hello struct {
	Port  uint16 // the UDP port of the sender's mesh socket; never 0
	Start Start
}

// Seal encrypts h into a beacon of Len bytes. A random nonce makes every beacon different. The key
// comes from identity.Secret.BeaconKey.
func Seal(key [32]byte, h Hello) ([]byte, error) {
	var nonce [chacha20poly1305.NonceSizeX]byte
	_, _ = rand.Read(nonce[:]) // never fails
	return seal(key, nonce, h)
}

func seal(key [32]byte, nonce [chacha20poly1305.NonceSizeX]byte, h Hello) ([]byte, error) {
	aead, err := chacha20poly1305.NewX(key[:])
	if err != nil {
		return nil, fmt.Errorf("seal beacon: %w", err)
	}
	var body [bodyLen]byte
	body[0] = version
	binary.BigEndian.PutUint16(body[2:], h.Port)
	copy(body[4:], h.Start[:])
	out := make([]byte, len(nonce), Len)
	copy(out, nonce[:])
	return aead.Seal(out, nonce[:], body[:], []byte(extraData)), nil
}

// Open decrypts a beacon. It can return ErrMalformed, ErrForeign or ErrVersion.
func Open(key [32]byte, datagram []byte) (Hello, error) {
	if len(datagram) != Len {
		return Hello{}, ErrMalformed
	}

	aead, err := chacha20poly1305.NewX(key[:])
	if err != nil {
		return Hello{}, fmt.Errorf("open beacon: %w", err)
	}
	var buffer [bodyLen]byte
	nonce, sealed := datagram[:chacha20poly1305.NonceSizeX], datagram[chacha20poly1305.NonceSizeX:]
	body, err := aead.Open(buffer[:0], nonce, sealed, []byte(extraData))
	if err != nil {
		return Hello{}, ErrForeign
	}

	h := Hello{Port: binary.BigEndian.Uint16(body[2:]), Start: Start(body[4:20])}
	switch {
	case body[0] != version:
		return Hello{}, ErrVersion
	case h.Port == 0:
		return Hello{}, ErrMalformed
	}
	return h, nil
}
