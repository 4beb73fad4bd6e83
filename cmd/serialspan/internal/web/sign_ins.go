package web

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"net"
	"net/netip"
	"sync"
	"time"
)

// Both limits use the monotonic clock.
const (
	codeLifetime  = 5 * time.Minute
	tokenLifetime = 12 * time.Hour
)

// SignIns holds the codes of sign-in links, and the temporary tokens for which browsers have exchanged them.
// Both exist only while a server holds its port, so that a program that takes the port never gets a valid one.
//
// The zero value is ready for one Run at a time. It is safe for concurrent use.
type SignIns struct {
	mu      sync.Mutex
	address netip.AddrPort       // zero while no server holds its port
	codes   map[digest]time.Time // when each unused code expires
	tokens  map[digest]temporaryToken
}

// digest is the hash of a code or a token. The time that a map needs to find it reveals nothing about either.
type digest [sha256.Size]byte

func digestOf(secret string) digest { return sha256.Sum256([]byte(secret)) }

// newSecret returns 128 random bits as text.
func newSecret() string {
	var secret [16]byte
	rand.Read(secret[:])
	return hex.EncodeToString(secret[:])
}

type temporaryToken struct {
	expiry  *time.Timer
	revoked chan struct{} // closed when the token is no longer valid
}

// Address returns the address that the server has bound. ok is false if no server holds its port.
func (s *SignIns) Address() (address netip.AddrPort, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.address, s.address.IsValid()
}

// NewCode returns a code that works once, within five minutes. ok is false if no server holds its port.
func (s *SignIns) NewCode() (code string, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.address.IsValid() {
		return "", false
	}

	now := time.Now()
	maps.DeleteFunc(s.codes, func(_ digest, expiry time.Time) bool { return !now.Before(expiry) })

	code = newSecret()
	s.codes[digestOf(code)] = now.Add(codeLifetime)
	return code, true
}

// redeem exchanges a code for a temporary token.
func (s *SignIns) redeem(code string) (token string, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	expiry, ok := s.codes[digestOf(code)]
	if !ok || !time.Now().Before(expiry) {
		return "", false
	}
	delete(s.codes, digestOf(code))

	token = newSecret()
	key := digestOf(token)
	s.tokens[key] = temporaryToken{expiry: time.AfterFunc(tokenLifetime, func() { s.revoke(key) }), revoked: make(chan struct{})}
	return token, true
}

// find reports whether token is a valid temporary token, and returns a channel that is closed when it is revoked.
func (s *SignIns) find(token string) (revoked <-chan struct{}, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	found, ok := s.tokens[digestOf(token)]
	return found.revoked, ok
}

func (s *SignIns) hasTokens() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.tokens) > 0
}

func (s *SignIns) revoke(key digest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.revokeLocked(key)
}

func (s *SignIns) revokeLocked(key digest) {
	if token, ok := s.tokens[key]; ok {
		token.expiry.Stop()
		close(token.revoked)
		delete(s.tokens, key)
	}
}

// reset revokes all codes and tokens, and records the server's address, which is zero if it has stopped.
func (s *SignIns) reset(address netip.AddrPort) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key := range s.tokens {
		s.revokeLocked(key)
	}

	s.address = address
	s.codes = map[digest]time.Time{}
	s.tokens = map[digest]temporaryToken{}
}

// enableFor allows codes until the returned listener is closed. listener must be a TCP listener.
func (s *SignIns) enableFor(listener net.Listener) net.Listener {
	bound := listener.Addr().(*net.TCPAddr).AddrPort()
	s.reset(netip.AddrPortFrom(bound.Addr().Unmap(), bound.Port()))
	return signInListener{Listener: listener, signIns: s}
}

// signInListener revokes all codes and tokens before it frees its port.
type signInListener struct {
	net.Listener
	signIns *SignIns
}

// Close implements net.Listener.
func (l signInListener) Close() error {
	l.signIns.reset(netip.AddrPort{})
	return l.Listener.Close()
}
