package tunnel

import (
	"crypto/subtle"
	"hash"
	"net/netip"
	"sync/atomic"

	"golang.org/x/crypto/blake2s"

	"github.com/serialspan/serialspan/mesh/identity"
)

// strangers recognises WireGuard messages from strangers, so that they can be counted:
// wireguard-go drops them without a report. It never gets a message that cannot be from a
// member.
type strangers struct {
	mac1    atomic.Pointer[[32]byte]                    // key of MAC1 for messages to us
	remotes atomic.Pointer[map[netip.AddrPort]struct{}] // where routes lead
}

const (
	messageCookie = 3
	cookieLen     = 64
	minTransport  = 32 // header, counter, tag

	macsLen = 32 // MAC1 and MAC2, the end of a handshake message
	macLen  = 16
)

// setKey derives the key of MAC1 from our public key: HASH("mac1----" ‖ public key), white
// paper section 5.4.4.
func (s *strangers) setKey(key identity.WireGuardKey) {
	sum := blake2s.Sum256(append([]byte("mac1----"), key[:]...))
	s.mac1.Store(&sum)
}

// wellFormed reports whether a datagram can be a WireGuard message to us: type,
// reserved bytes, length, and MAC1 where it has one.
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

// hasValidMAC1 reports whether MAC1 is right. The sender needs our WireGuard public key for
// that, and only members know it.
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

// knows reports whether a route leads to an address. A member that has just moved sends
// from a new address, so messages from unknown addresses are counted but not dropped.
func (s *strangers) knows(from netip.AddrPort) bool {
	remotes := s.remotes.Load()
	if remotes == nil {
		return false
	}
	_, ok := (*remotes)[from]
	return ok
}

// setRemotes notes the remote addresses of all routes.
func (s *strangers) setRemotes(t *table) {
	remotes := make(map[netip.AddrPort]struct{}, len(t.byID))
	for _, peer := range t.byID {
		if r := peer.route.Load(); r != nil {
			remotes[r.Remote] = struct{}{}
		}
	}
	s.remotes.Store(&remotes)
}
