// Package probe encrypts and decrypts the probes with which members test each other's addresses. Only
// the response to a probe can create or move a path. Probes are therefore authenticated and protected
// against replay, and a response echoes a token that only the receiver of the request can read.
//
// Wire layout, 69 bytes:
//
//	 0  1  type, 8
//	 1  8  sender: SHA-256("serialspan probe sender v1" ‖ 0x00 ‖ sender's WireGuard key)[0:8]
//	 9  8  counter, big endian; counts the probes of this sender to this receiver from 1
//	17 52  ChaCha20-Poly1305 (RFC 8439) over the 36 bytes below, nonce = 0^4 ‖ counter,
//	       additional data = bytes 0 to 16
//
//	 0  1  kind: 1 request, 2 response
//	 1  1  flags: 1 = the receiver should initiate a WireGuard handshake,
//	       2 = the response should be a datagram as large as the request,
//	       4 = the sender supports sequence numbers (package plane),
//	       8 = the sender can reassemble split datagrams (package tunnel),
//	       16 = the sender does not probe for an idle session, and understands flag 32,
//	       32 = in a request: a session is waiting, and the sender gets no responses on its path;
//	            in a response: the sender is a hub, and will connect when it is the receiver's turn,
//	       64 = this probe goes to an address on one of the sender's local links,
//	            and that link carries long datagrams,
//	       128 = the sender's sessions send TRANSIT frames, and refuse a command that the network has delayed
//	 2  8  token: chosen by the requester, echoed in the response
//	10 16  in a response: the source address of the request, in IPv6 form.
//	       It is in ff00::/16 if the request arrived through a WebSocket, from
//	       the requester or from a relay.
//	       In a request: the sender's Clock (12 bytes), and zeros. Releases up to
//	       0.12.0 send only zeros, and ignore the field
//	26  2  in a response: the port of that address
//	28  8  in a response: the sender's wall clock, in nanoseconds since 1970 (two's
//	       complement). Users see the difference as clock skew.
//	       In a request: the first byte is the fraction of the receiver's datagrams
//	       that do not reach the sender, in 1/256. The second byte has flags:
//	       1 = that loss is light (package plane). The other bytes are zero
//
// A sealed probe may be followed by padding, to find out how large a datagram the path can carry. See
// Pad.
//
// The key for one direction is HKDF-SHA256(X25519 of both WireGuard keys, salt = sender's ‖ receiver's
// public key, info "serialspan probe key v1"). An agent generates a new WireGuard key at each start, so
// counters can begin at 1 each time. The sender field reveals no more to an outsider than the index in
// WireGuard's own messages.
//
// The package does no I/O. A Pair is not safe for concurrent use.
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
	// Len is the length of a probe datagram without padding, in bytes.
	Len = headerLen + bodyLen + chacha20poly1305.Overhead

	headerLen = 1 + 8 + 8
	bodyLen   = 1 + 1 + 8 + 16 + 2 + 8

	flagInitiate = 1
	flagSameSize = 2
	flagNumbers  = 4
	flagHalves   = 8
	flagRests    = 16
	flagUnheard  = 32 // in a request
	flagWait     = 32 // in a response
	flagNear     = 64
	flagTransit  = 128

	lossFlagLight = 1
)

// Errors returned by Open. After ErrForged, the real sender of the datagram is unknown.
var (
	ErrMalformed = errors.New("malformed probe")
	ErrForged    = errors.New("probe cannot be decrypted")
	ErrReplayed  = errors.New("probe seen before")
)

// Kind distinguishes requests from responses.
type Kind uint8

// The kinds of probe.
const (
	Request  Kind = 1
	Response Kind = 2
)

// Sender identifies the sender of a probe on the wire.
type Sender [8]byte

// SenderOf returns the Sender value for a member's current WireGuard key.
func SenderOf(key identity.WireGuardKey) Sender {
	sum := sha256.Sum256(append([]byte("serialspan probe sender v1\x00"), key[:]...))
	return Sender(sum[:8])
}

// SenderIn returns the sender field of a datagram. ok is false if the datagram is not a probe.
func SenderIn(datagram []byte) (s Sender, ok bool) {
	if len(datagram) != Len || datagram[0] != Type {
		return Sender{}, false
	}
	return Sender(datagram[1:9]), true
}

// Probe is the decrypted content of a probe.
type Probe struct {
	Kind     Kind
	Initiate bool           // asks the receiver to initiate a WireGuard handshake
	SameSize bool           // in a request: asks for a response that is as large as the request
	Numbers  bool           // the sender supports sequence numbers; see package plane
	Halves   bool           // the sender can reassemble split datagrams; see package tunnel
	Rests    bool           // the sender does not probe for an idle session, and understands Unheard
	Unheard  bool           // in a request: a session is waiting, and the sender gets no responses on its path
	Wait     bool           // in a response: the sender is a hub, and will connect when it is the receiver's turn
	Near     bool           // the destination is on a local link of the sender, which carries long datagrams
	Transit  bool           // the sender's sessions send TRANSIT frames, and refuse a command that the network has delayed
	Token    uint64         // chosen by the requester, and echoed in the response
	Seen     netip.AddrPort // in a response: the source address of the request
	Wall     int64          // in a response: the sender's wall clock, in nanoseconds since 1970
	Clock    Clock          // in a request: the sender's clock; may be zero
	Lost     uint8          // in a request: the fraction of the receiver's datagrams that do not reach the sender, in 1/256
	Light    bool           // in a request: that loss is light; see package plane
}

// Pair holds the probe state for one peer: a key and a counter for each direction. Create a new Pair
// when either WireGuard key changes.
type Pair struct {
	sender Sender // identifies this host
	peer   Sender
	seal   cipher.AEAD
	open   cipher.AEAD
	sent   uint64
	window window
}

// NewPair derives the keys for both directions from our private key and a peer's public key. It fails
// if the peer's key is a low-order point.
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

// Pad extends a sealed probe to a datagram of size bytes. The receiver must truncate it to Len before
// calling Open.
func Pad(datagram []byte, size int) []byte {
	return append(datagram, make([]byte, max(0, size-len(datagram)))...)
}

// Seal encrypts a probe, and returns a datagram of Len bytes.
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
	if pr.Wait {
		body[1] |= flagWait
	}
	if pr.Near {
		body[1] |= flagNear
	}
	if pr.Transit {
		body[1] |= flagTransit
	}

	binary.BigEndian.PutUint64(body[2:10], pr.Token)
	if pr.Seen.IsValid() {
		a := pr.Seen.Addr().As16()
		copy(body[10:26], a[:])
		binary.BigEndian.PutUint16(body[26:28], pr.Seen.Port())
	}
	if pr.Kind == Request {
		copy(body[10:], pr.Clock.Bytes())
		body[28] = pr.Lost
		if pr.Light {
			body[29] |= lossFlagLight
		}
	} else {
		binary.BigEndian.PutUint64(body[28:36], uint64(pr.Wall))
	}

	return p.seal.Seal(out, nonce(out[9:17]), body[:], out[:headerLen])
}

// Open decrypts a datagram from the peer. It can return ErrMalformed, ErrForged or ErrReplayed. An
// error leaves the Pair unchanged.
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
		Near:     body[1]&flagNear != 0,
		Transit:  body[1]&flagTransit != 0,
		Token:    binary.BigEndian.Uint64(body[2:10]),
	}
	if pr.Kind == Request {
		pr.Unheard = body[1]&flagUnheard != 0
		pr.Clock = ParseClock(body[10 : 10+clockLen])
		pr.Lost = body[28]
		pr.Light = body[29]&lossFlagLight != 0
	} else {
		pr.Wait = body[1]&flagWait != 0
		pr.Wall = int64(binary.BigEndian.Uint64(body[28:36]))
	}
	if addr := netip.AddrFrom16([16]byte(body[10:26])).Unmap(); pr.Kind == Response && !addr.IsUnspecified() {
		pr.Seen = netip.AddrPortFrom(addr, binary.BigEndian.Uint16(body[26:28]))
	}

	if pr.Kind != Request && pr.Kind != Response {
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

// window is a sliding replay window (RFC 6479). It accepts each counter once, even out of order,
// because members send probes on several paths at the same time.
type window struct {
	highest uint64
	seen    uint64 // bit i is set if the counter highest-i was accepted
}

// accept reports whether counter is new, and records it. It rejects a counter that is more than 63
// below the highest one. It also rejects 0, which no sender uses.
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
