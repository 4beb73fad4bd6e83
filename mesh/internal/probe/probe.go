// Package probe seals and opens the probes by which members try each other's addresses.
// Only the answer to a probe creates or moves a path. So a probe is
// authenticated and accepted once, and its answer returns a token that only the receiver
// can read.
//
// Wire layout, 69 bytes:
//
//	 0  1  type, 8
//	 1  8  sender: SHA-256("serialspan probe sender v1" ‖ 0x00 ‖ sender's WireGuard key)[0:8]
//	 9  8  counter, big endian; counts the probes of this sender to this receiver from 1
//	17 52  ChaCha20-Poly1305 (RFC 8439) over the 36 bytes below, nonce = 0^4 ‖ counter,
//	       additional data = bytes 0 to 16
//
//	 0  1  kind: 1 request, 2 answer
//	 1  1  flags: 1 = the receiver should initiate a WireGuard handshake,
//	       2 = the answer should be a datagram as large as the request,
//	       4 = the sender reads numbered datagrams (package plane),
//	       8 = the sender joins halves (package tunnel),
//	       16 = the sender does not probe a session at rest, and understands flag 32,
//	       32 = a session waits, and the sender gets no answers on its path,
//	       64 = this probe goes to an address on a link of the sender that carries long datagrams,
//	       128 = the sender's sessions send STAMP frames, and refuse a command whose STAMP is too old
//	 2  8  token: chosen by the requester, returned in the answer
//	10 16  address that the sender saw the receiver's request come from, in
//	       IPv6 form; all zero in a request. In ff00::/16 if the request came to
//	       the sender through a WebSocket, from the receiver or from a relay
//	26  2  its port
//	28  8  in an answer: the sender's wall clock, nanoseconds since 1970 in two's
//	       complement; people see the difference as clock skew.
//	       In a request: the first byte is the share of the receiver's datagrams that
//	       get lost on the way to the sender, in 1/256; the others are zero
//
// Bytes without a meaning may follow a sealed probe, to find out how large a datagram gets
// through (Pad).
//
// The key of one direction is HKDF-SHA256(X25519 of both WireGuard keys, salt =
// sender's ‖ receiver's public key, info "serialspan probe key v1"). WireGuard
// keys live for one start of the agent, so counters can begin at 1 each time. The sender
// field tells an outsider no more than the index in WireGuard's own messages.
//
// The package has values and pure state only. A Pair must not be used concurrently.
package probe

import (
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"

	"golang.org/x/crypto/chacha20poly1305"

	"github.com/serialspan/serialspan/mesh/identity"
)

const (
	// Type is the first byte of a probe.
	Type = 8
	// Len is the length of every probe datagram without padding, bytes.
	Len = headerLen + bodyLen + chacha20poly1305.Overhead

	headerLen = 1 + 8 + 8
	bodyLen   = 1 + 1 + 8 + 16 + 2 + 8

	flagInitiate = 1
	flagSameSize = 2
	flagNumbers  = 4
	flagHalves   = 8
	flagRests    = 16
	flagUnheard  = 32
	flagNear     = 64
	flagStamps   = 128
)

// Errors of Open. After ErrForged nobody knows who has sent the datagram.
var (
	ErrMalformed = errors.New("malformed probe")
	ErrForged    = errors.New("probe cannot be decrypted")
	ErrReplayed  = errors.New("probe seen before")
)

// Kind says whether a probe is a request or an answer.
type Kind uint8

// The kinds of probe.
const (
	Request Kind = 1
	Answer  Kind = 2
)

// Sender is how a probe names its sender on the wire.
type Sender [8]byte

// SenderOf returns the name of the member that has this WireGuard key now.
func SenderOf(key identity.WireGuardKey) Sender {
	sum := sha256.Sum256(append([]byte("serialspan probe sender v1\x00"), key[:]...))
	return Sender(sum[:8])
}

// SenderIn returns the sender field of a datagram. ok is false if the datagram is no probe.
func SenderIn(datagram []byte) (s Sender, ok bool) {
	if len(datagram) != Len || datagram[0] != Type {
		return Sender{}, false
	}
	return Sender(datagram[1:9]), true
}

// Probe is the content of a probe. "I" is its sender, "you" its receiver.
type Probe struct {
	Kind     Kind
	Initiate bool           // please initiate a WireGuard handshake with me
	SameSize bool           // request: please answer with a datagram as large as this one
	Numbers  bool           // I read numbered datagrams, see package plane
	Halves   bool           // I join halves, see package tunnel
	Rests    bool           // I do not probe a session at rest, and understand Unheard
	Unheard  bool           // request: a session waits, and I get no answers on my path
	Near     bool           // this probe goes to an address on a link of mine that carries long datagrams
	Stamps   bool           // my sessions send STAMP frames, and refuse a command whose STAMP is too old
	Token    uint64         // chosen by the requester
	Seen     netip.AddrPort // answer: where your request came from
	Wall     int64          // answer: my wall clock, ns since 1970
	Lost     uint8          // request: the share of your datagrams that get lost on the way to me, in 1/256
}

// Pair is the state between us and one peer: a key and a counter for each
// direction. Make a new one when either WireGuard key changes.
type Pair struct {
	sender Sender // ours
	peer   Sender
	seal   cipher.AEAD
	open   cipher.AEAD
	sent   uint64
	window window
}

// NewPair derives the keys between our private key and a peer's public one. It
// fails for a peer key of low order.
func NewPair(private identity.WireGuardPrivate, peer identity.WireGuardKey) (*Pair, error) {
	secret, err := private.SharedSecret(peer)
	if err != nil {
		return nil, err
	}
	own := private.Public()
	p := &Pair{sender: SenderOf(own), peer: SenderOf(peer)}
	if p.seal, err = directionKey(secret, own, peer); err != nil {
		return nil, err
	}
	p.open, err = directionKey(secret, peer, own)
	return p, err
}

func directionKey(secret [32]byte, from, to identity.WireGuardKey) (cipher.AEAD, error) {
	salt := append(append(make([]byte, 0, 64), from[:]...), to[:]...)
	key, err := hkdf.Key(sha256.New, secret[:], salt, "serialspan probe key v1", chacha20poly1305.KeySize)
	if err != nil {
		return nil, fmt.Errorf("derive probe key: %w", err)
	}
	return chacha20poly1305.New(key)
}

// Pad extends a sealed probe to a datagram of size bytes. The receiver must cut it to Len
// before Open.
func Pad(datagram []byte, size int) []byte {
	return append(datagram, make([]byte, max(0, size-len(datagram)))...)
}

// Seal returns the datagram of a probe, Len bytes.
func (p *Pair) Seal(pr Probe) []byte {
	p.sent++
	out := make([]byte, headerLen, Len)
	out[0] = Type
	copy(out[1:9], p.sender[:])
	binary.BigEndian.PutUint64(out[9:17], p.sent)

	var body [bodyLen]byte
	body[0] = byte(pr.Kind)
	if pr.Initiate {
		body[1] |= flagInitiate
	}
	if pr.SameSize {
		body[1] |= flagSameSize
	}
	if pr.Numbers {
		body[1] |= flagNumbers
	}
	if pr.Halves {
		body[1] |= flagHalves
	}
	if pr.Rests {
		body[1] |= flagRests
	}
	if pr.Unheard {
		body[1] |= flagUnheard
	}
	if pr.Near {
		body[1] |= flagNear
	}
	if pr.Stamps {
		body[1] |= flagStamps
	}
	binary.BigEndian.PutUint64(body[2:10], pr.Token)
	if pr.Seen.IsValid() {
		a := pr.Seen.Addr().As16()
		copy(body[10:26], a[:])
		binary.BigEndian.PutUint16(body[26:28], pr.Seen.Port())
	}
	if pr.Kind == Request {
		body[28] = pr.Lost
	} else {
		binary.BigEndian.PutUint64(body[28:36], uint64(pr.Wall))
	}
	return p.seal.Seal(out, nonce(out[9:17]), body[:], out[:headerLen])
}

// Open opens a datagram from the peer. The errors are ErrMalformed, ErrForged and
// ErrReplayed; after an error the state is as before.
func (p *Pair) Open(datagram []byte) (Probe, error) {
	sender, ok := SenderIn(datagram)
	if !ok || sender != p.peer {
		return Probe{}, ErrMalformed
	}
	var buf [bodyLen]byte
	body, err := p.open.Open(buf[:0], nonce(datagram[9:17]), datagram[headerLen:], datagram[:headerLen])
	if err != nil {
		return Probe{}, ErrForged
	}
	pr := Probe{
		Kind:     Kind(body[0]),
		Initiate: body[1]&flagInitiate != 0,
		SameSize: body[1]&flagSameSize != 0,
		Numbers:  body[1]&flagNumbers != 0,
		Halves:   body[1]&flagHalves != 0,
		Rests:    body[1]&flagRests != 0,
		Unheard:  body[1]&flagUnheard != 0,
		Near:     body[1]&flagNear != 0,
		Stamps:   body[1]&flagStamps != 0,
		Token:    binary.BigEndian.Uint64(body[2:10]),
	}
	if pr.Kind == Request {
		pr.Lost = body[28]
	} else {
		pr.Wall = int64(binary.BigEndian.Uint64(body[28:36]))
	}
	if addr := netip.AddrFrom16([16]byte(body[10:26])).Unmap(); !addr.IsUnspecified() {
		pr.Seen = netip.AddrPortFrom(addr, binary.BigEndian.Uint16(body[26:28]))
	}
	if pr.Kind != Request && pr.Kind != Answer {
		return Probe{}, ErrMalformed
	}
	if !p.window.accept(binary.BigEndian.Uint64(datagram[9:17])) {
		return Probe{}, ErrReplayed
	}
	return pr, nil
}

func nonce(counter []byte) []byte {
	return append(make([]byte, 4, 12), counter...)
}

// window accepts each counter once, also out of order (the sliding window of RFC 6479):
// members send probes on several paths at the same time.
type window struct {
	highest uint64
	seen    uint64 // bit i: highest-i was accepted
}

// accept reports whether counter is new, and remembers it. A counter more than 63 below the
// highest is never new, nor is 0, which no sender uses.
func (w *window) accept(counter uint64) bool {
	switch {
	case counter == 0:
		return false
	case counter > w.highest:
		if shift := counter - w.highest; shift < 64 {
			w.seen = w.seen<<shift | 1
		} else {
			w.seen = 1
		}
		w.highest = counter
		return true
	case w.highest-counter > 63:
		return false
	}
	bit := uint64(1) << (w.highest - counter)
	if w.seen&bit != 0 {
		return false
	}
	w.seen |= bit
	return true
}
