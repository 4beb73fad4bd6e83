package gossip

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync/atomic"
)

// This package encrypts (seals) packets and streams itself. If memberlist did that, rumour.go could not
// separate the rumours from the pings in an outgoing packet.
//
//	packet   nonce (12) ‖ AES-256-GCM of what memberlist sends; additional data: the label
//	stream   chunks of: length of what follows (4, big endian) ‖ nonce (12) ‖ AES-256-GCM;
//	         additional data: label ‖ direction (1) ‖ number of the chunk (8, big endian);
//	         the direction is 1 from the side that dialed, 2 from the side that accepted
const (
	sealOverhead = 12 + 16
	// maxChunk limits the plaintext of a chunk, in bytes. It thereby limits the memory that a peer without
	// the key can make us allocate.
	maxChunk = 16 << 10

	fromDialer   = 1
	fromAccepter = 2
)

var errSealed = errors.New("cannot be decrypted with any gossip key")

// sealer encrypts with the first of its keys, and decrypts with any of them. It is safe for concurrent use.
type sealer struct {
	label []byte

	keys atomic.Pointer[[]cipher.AEAD] // the slice is replaced, never modified
}

func (s *sealer) set(keys [][32]byte) error {
	if len(keys) == 0 {
		return errors.New("none given")
	}
	var all []cipher.AEAD
	for _, key := range keys {
		block, err := aes.NewCipher(key[:])
		if err != nil {
			return err
		}
		aead, err := cipher.NewGCMWithRandomNonce(block)
		if err != nil {
			return err
		}
		all = append(all, aead)
	}
	s.keys.Store(&all)
	return nil
}

func (s *sealer) all() []cipher.AEAD { return *s.keys.Load() }

// seal encrypts plain, and appends the result to dst.
func (s *sealer) seal(dst, plain, authenticated []byte) []byte {
	return s.all()[0].Seal(dst, nil, plain, authenticated)
}

// open decrypts sealed with the first key that fits.
func (s *sealer) open(sealed, authenticated []byte) ([]byte, error) {
	for _, key := range s.all() {
		if plain, err := key.Open(nil, nil, sealed, authenticated); err == nil {
			return plain, nil
		}
	}
	return nil, errSealed
}

// SetKeys replaces the keys, and may be called while Run is running. Packets and streams are encrypted with
// the first key, and decrypted with any. So all members must have a new key in their list before any member
// moves it to the front. SetKeys fails only if keys is empty.
func (g *Gossip) SetKeys(keys [][32]byte) error {
	if err := g.transport.seals.set(keys); err != nil {
		return fmt.Errorf("set gossip keys: %w", err)
	}
	return nil
}

// sealedConn encrypts a stream. One goroutine may read while another writes.
type sealedConn struct {
	net.Conn
	*sealer
	in, out direction
	pending []byte // decrypted bytes that Read has not returned yet
}

// direction counts the chunks in one direction of a stream.
type direction struct {
	from   byte
	number uint64
}

func newSealedConn(conn net.Conn, s *sealer, dialed bool) *sealedConn {
	c := &sealedConn{Conn: conn, sealer: s, in: direction{from: fromAccepter}, out: direction{from: fromDialer}}
	if !dialed {
		c.in, c.out = c.out, c.in
	}
	return c
}

// next returns the additional authenticated data for the next chunk, and advances the counter.
func (d *direction) next(label []byte) []byte {
	b := append(slices.Clone(label), d.from)
	b = binary.BigEndian.AppendUint64(b, d.number)
	d.number++
	return b
}

// Write encrypts b and writes it in chunks.
func (c *sealedConn) Write(b []byte) (n int, err error) {
	for part := range slices.Chunk(b, maxChunk) {
		chunk := make([]byte, 4, 4+len(part)+sealOverhead)
		binary.BigEndian.PutUint32(chunk, uint32(len(part)+sealOverhead))
		if _, err := c.Conn.Write(c.seal(chunk, part, c.out.next(c.label))); err != nil {
			return n, err
		}
		n += len(part)
	}
	return n, nil
}

// Read reads and decrypts the data from the other side.
func (c *sealedConn) Read(b []byte) (int, error) {
	for len(c.pending) == 0 {
		var header [4]byte
		if _, err := io.ReadFull(c.Conn, header[:]); err != nil {
			return 0, err
		}
		size := binary.BigEndian.Uint32(header[:])
		if size < sealOverhead || size > maxChunk+sealOverhead {
			return 0, fmt.Errorf("read gossip stream: chunk of %d bytes", size)
		}

		chunk := make([]byte, size)
		if _, err := io.ReadFull(c.Conn, chunk); err != nil {
			return 0, err
		}
		var err error
		if c.pending, err = c.open(chunk, c.in.next(c.label)); err != nil {
			return 0, fmt.Errorf("read gossip stream: %w", err)
		}
	}

	n := copy(b, c.pending)
	c.pending = c.pending[n:]
	return n, nil
}
