package tunnel

import (
	"crypto/subtle"
	"hash"
	"net/netip"
	"sync/atomic"

	"golang.org/x/crypto/blake2s"

	"github.com/serialspan/serialspan/mesh/identity"
)

// strangers detects WireGuard messages from non-members, so that the tunnel can count them.
// wireguard-go would drop them silently. A message that cannot come from a member is never passed to
// wireguard-go.
type strangers struct {
	mac1    atomic.Pointer[[32]byte]                    // the MAC1 key for messages that are addressed to us
	remotes atomic.Pointer[map[netip.AddrPort]struct{}] // the remote addresses of all routes
}

const (
	messageCookie = 3
	cookieLen     = 64
	minTransport  = 32 // length of an empty transport message: header, counter and tag

	macsLen = 32 // length of MAC1 and MAC2, which end a handshake message
	macLen  = 16
)

// setKey derives the key of MAC1 from our public key: HASH("mac1----" ‖ public key), white
// paper section 5.4.4.
func (s *strangers) setKey(key identity.WireGuardKey) {
	sum := blake2s.Sum256(append([]byte("mac1----"), key[:]...))
	s.mac1.Store(&sum)
}

// wellFormed reports whether a datagram can be a WireGuard message for us. It checks the type, the
// reserved bytes, the length, and the MAC1 of a handshake message.
func (s *strangers) wellFormed(p []byte) bool {
	if p[1]|p[2]|p[3] != 0 {
		return false
	}
	switch p[0] {
	case messageInitiation:
		return len(p) == initiationLen && s.hasValidMAC1(p)
	case messageResponse:
		return len(p) == responseLen && s.hasValidMAC1(p)
	case messageCookie:
		return len(p) == cookieLen
	default:
		return len(p) >= minTransport
	}
}

// hasValidMAC1 reports whether a handshake message has the correct MAC1. Computing that requires our
// WireGuard public key, which only members know.
func (s *strangers) hasValidMAC1(p []byte) bool {
	mac, err := blake2s.New128(s.mac1.Load()[:])
	if err != nil {
		return true // cannot happen: the key has 32 bytes
	}
	return subtle.ConstantTimeCompare(sum(mac, p[:len(p)-macsLen]), p[len(p)-macsLen:len(p)-macLen]) == 1
}

func sum(h hash.Hash, p []byte) []byte {
	h.Write(p)
	return h.Sum(make([]byte, 0, macLen))
}

// knows reports whether any route leads to an address. A member that has just moved sends from a new
// address, so messages from unknown addresses are counted but not dropped.
func (s *strangers) knows(from netip.AddrPort) bool {
	remotes := s.remotes.Load()
	if remotes == nil {
		return false
	}
	_, ok := (*remotes)[from]
	return ok
}

// setRemotes records the remote addresses of all routes.
func (s *strangers) setRemotes(t *table) {
	remotes := make(map[netip.AddrPort]struct{}, len(t.byID))
	for _, peer := range t.byID {
		if r := peer.route.Load(); r != nil {
			remotes[r.Remote] = struct{}{}
		}
	}
	s.remotes.Store(&remotes)
}
