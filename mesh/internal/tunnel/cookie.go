package tunnel

import (
	"encoding/binary"
	"hash"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/crypto/blake2s"
	"golang.org/x/crypto/chacha20poly1305"
	"golang.zx2c4.com/wireguard/conn"
)

// cookies handles the unnecessary cookie replies of our own wireguard-go locally, so that they are not
// sent to the peer.
//
// Under load, a responder accepts only handshake messages that carry a cookie (white paper, section
// 5.3). It drops a message without one, and sends a cookie reply to the message's source address. This
// is harmful in two cases:
//
//   - wireguard-go stores the end of the load period as a wall-clock time, one second ahead. If the
//     clock then goes back by years, it demands cookies for years. Every handshake then waits 5 s for
//     WireGuard's retry, or 10 s if both sides are affected.
//   - A relayed message has no source address for the cookie reply, so its sender could never complete
//     a handshake.
//
// A cookie proves that the sender's address is not forged. We do not need that proof if there is no
// load, or no address. In those cases the bind decrypts the cookie itself, adds it to the message, and
// passes the message to wireguard-go again. Under real load, cookie replies are sent as WireGuard
// intends.
//
// It is safe for concurrent use.
type cookies struct {
	key atomic.Pointer[[32]byte] // the key that encrypts our cookie replies

	mu   sync.Mutex
	seen [handshakesSeen]handshake // ring buffer of the latest handshake messages passed to wireguard-go
	next int
}

const (
	// The host counts as under load if handshakesSeen messages have arrived within loadWindow.
	handshakesSeen = 32
	loadWindow     = time.Second

	mac1At = macsLen // offsets, counted back from the end of the message
	mac2At = macLen
)

// handshake is a copy of a handshake message that was passed to wireguard-go.
type handshake struct {
	message [initiationLen]byte // large enough for an initiation or a response
	n       int                 // length of the message; 0 if the entry is unused
	source  conn.Endpoint
	at      time.Duration
}

// setKey derives the key of our cookie replies: HASH("cookie--" ‖ public key), white
// paper section 5.4.7.
func (c *cookies) setKey(public [32]byte) {
	sum := blake2s.Sum256(append([]byte("cookie--"), public[:]...))
	c.key.Store(&sum)
}

// noteHandshake stores a copy of a message that is passed to wireguard-go, if it is a handshake
// message.
func (b *bind) noteHandshake(message []byte, source conn.Endpoint) {
	if message[0] == messageInitiation || message[0] == messageResponse {
		b.cookies.note(b.t.now(), message, source)
	}
}

func (c *cookies) note(now time.Duration, message []byte, source conn.Endpoint) {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := &c.seen[c.next]
	c.next = (c.next + 1) % len(c.seen)
	*h = handshake{n: len(message), source: source, at: now}
	copy(h.message[:], message)
}

// resolve examines a cookie reply from wireguard-go. If the reply does not have to be sent, resolve
// returns true, together with the handshake message that caused the reply and that message's source.
// The returned message contains the MAC2 for the cookie.
func (c *cookies) resolve(now time.Duration, reply []byte) (message []byte, source conn.Endpoint, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	loaded := c.seen[c.next].n > 0 && now-c.seen[c.next].at < loadWindow // c.next is the oldest entry
	for i := range c.seen {
		h := &c.seen[i]
		// A cookie reply refers to the handshake message by its sender index.
		if h.n == 0 || binary.LittleEndian.Uint32(h.message[4:8]) != binary.LittleEndian.Uint32(reply[4:8]) {
			continue
		}
		if loaded && h.source != conn.Endpoint(relaySource) {
			return nil, nil, false
		}

		message = append(message, h.message[:h.n]...)
		if !c.addMAC2(message, reply) {
			continue // this is another member's message with the same index
		}
		h.n = 0 // resolve each message only once
		return message, h.source, true
	}
	return nil, nil, false
}

// addMAC2 fills in the MAC2 of a message that has only MAC1. It returns false if the cookie reply is
// for a different message. A cookie reply consists of type (4 bytes), receiver index (4), nonce (24)
// and encrypted cookie (32).
func (c *cookies) addMAC2(message, reply []byte) bool {
	aead, err := chacha20poly1305.NewX(c.key.Load()[:])
	if err != nil {
		return false // cannot happen: the key has 32 bytes
	}
	mac1 := message[len(message)-mac1At : len(message)-mac2At]
	cookie, err := aead.Open(nil, reply[8:32], reply[32:cookieLen], mac1)
	if err != nil {
		return false
	}
	var mac hash.Hash
	if mac, err = blake2s.New128(cookie); err != nil {
		return false // cannot happen: the cookie has 16 bytes
	}
	copy(message[len(message)-mac2At:], sum(mac, message[:len(message)-mac2At]))
	return true
}

// resolveCookie tries to handle an outgoing cookie reply locally, and reports whether it did. It
// returns false for all other messages.
func (b *bind) resolveCookie(message []byte) bool {
	if message[0] != messageCookie || len(message) != cookieLen {
		return false
	}
	again, source, ok := b.cookies.resolve(b.t.now(), message)
	if !ok {
		return false
	}
	b.t.stats.CookiesMet.Add(1)
	b.queue(again, source)
	return true
}
