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

// cookies answers those demands for cookies that our own wireguard-go makes without
// need.
//
// Under load, a responder accepts only handshake messages with a cookie (white paper,
// section 5.3). It drops a message without one and sends a cookie to the address from
// which the message came. There are two cases in which this does harm:
//
//   - wireguard-go notes by the wall clock until when the load lasts, a second ahead.
//     If the clock then goes back by years, it demands cookies for years. Every
//     handshake waits 5 s for WireGuard's next try, or 10 s if both sides do so.
//   - A message that came through a relay has no address for the cookie. Its sender
//     could never complete a handshake.
//
// A cookie proves that the sender's address is not forged. Without load, or without an
// address, we need no such proof. So the bind opens the cookie itself, puts it into the
// message and gives the message to wireguard-go again. Under real load, cookies go out
// as WireGuard intends.
//
// It is safe for concurrent use.
type cookies struct {
	key atomic.Pointer[[32]byte] // of our cookie replies

	mu   sync.Mutex
	seen [handshakesSeen]handshake // a ring: the latest handshake messages given to wireguard-go
	next int
}

const (
	// There is load if handshakesSeen messages came within handshakesIn.
	handshakesSeen = 32
	loadWindow     = time.Second

	mac1At = macsLen // before the end
	mac2At = macLen
)

// handshake is a handshake message on its way to wireguard-go.
type handshake struct {
	message [initiationLen]byte // the longer of both kinds
	n       int                 // its length; 0: none
	source  conn.Endpoint
	at      time.Duration
}

// setKey derives the key of our cookie replies: HASH("cookie--" ‖ public key), white
// paper section 5.4.7.
func (c *cookies) setKey(public [32]byte) {
	sum := blake2s.Sum256(append([]byte("cookie--"), public[:]...))
	c.key.Store(&sum)
}

// noteHandshake remembers a message that is given to wireguard-go, if it is a handshake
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

// resolve takes a cookie reply from wireguard-go. If the cookie need not be sent, ok is
// true, and answer returns the message that it is for, with the cookie's MAC2 in it, and
// the source of that message.
func (c *cookies) resolve(now time.Duration, reply []byte) (message []byte, source conn.Endpoint, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	loaded := c.seen[c.next].n > 0 && now-c.seen[c.next].at < loadWindow // the oldest
	for i := range c.seen {
		h := &c.seen[i]
		// A cookie reply names the message by its sender index.
		if h.n == 0 || binary.LittleEndian.Uint32(h.message[4:8]) != binary.LittleEndian.Uint32(reply[4:8]) {
			continue
		}
		if loaded && h.source != conn.Endpoint(relaySource) {
			return nil, nil, false
		}
		message = append(message, h.message[:h.n]...)
		if !c.addMAC2(message, reply) {
			continue // a message of another member with the same index
		}
		h.n = 0 // answer only once
		return message, h.source, true
	}
	return nil, nil, false
}

// addMAC2 fills in the MAC2 of a message that has only MAC1. It returns false if the
// cookie is for another message. A cookie reply is type (4), receiver (4), nonce (24),
// sealed cookie (32).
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
		return false // cannot happen either
	}
	copy(message[len(message)-mac2At:], sum(mac, message[:len(message)-mac2At]))
	return true
}

// resolveCookie reports whether a message from wireguard-go is a demand for a cookie that
// this function has answered.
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
