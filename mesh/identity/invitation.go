package identity

import (
	"crypto/rand"
	"crypto/subtle"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"unicode"
)

const (
	invitationPrefix   = "ssi1"
	invitationKeyLen   = 16
	invitationCheckLen = 4
	// MaxInvitationAddrs bounds the addresses of an invitation, so that its text fits
	// in one or two lines.
	MaxInvitationAddrs = 4
	// invitationPort is the UDP port of an address without a port in the text.
	invitationPort = 51821
)

// ErrInvitation is wrapped by every error of ParseInvitation. The errors never quote
// the text.
var ErrInvitation = errors.New("not a valid invitation")

// Invitation lets a machine ask a member for the cluster secret, which is not in it. The
// member that made it gives the secret only to the first machine that shows it. A person
// passes on its text: "ssi1", and then in base32 (a-z, 2-7)
//
//	number of addresses (1 byte) ‖ one-time key (16) ‖ the addresses ‖ checksum (4)
//
// with each address as
//
//	length (1) ‖ IP address (4 or 16) ‖ port (2, big endian)
//
// length is that of the IP address, plus 1 if a port follows. Without a port it is 51821.
type Invitation struct {
	// Key is not the cluster secret. It has the form of a Secret because the join
	// handshake needs a JoinKey and a Cluster: both are derived from the one-time key.
	Key Secret
	// Addrs are addresses of the member that made the invitation, best first.
	Addrs []netip.AddrPort
}

// NewInvitation makes an invitation with a new key; it keeps the first
// MaxInvitationAddrs addresses.
func NewInvitation(addrs []netip.AddrPort) (Invitation, error) {
	var key [invitationKeyLen]byte
	_, _ = rand.Read(key[:]) // never fails
	return Invitation{Key: oneTimeKey(key), Addrs: addrs[:min(len(addrs), MaxInvitationAddrs)]}, nil
}

func oneTimeKey(key [invitationKeyLen]byte) Secret {
	sum := labelled("serialspan invitation v1", key[:])
	var padded [32]byte
	copy(padded[:], key[:])
	return SecretOf(ClusterID(sum[:16]), 1, padded)
}

// Text returns the text form that ParseInvitation reads.
func (i Invitation) Text() string {
	key := i.Key.key.show()
	body := append([]byte{byte(len(i.Addrs))}, key[:invitationKeyLen]...)
	for _, a := range i.Addrs {
		ip := a.Addr().Unmap().AsSlice()
		if a.Port() == invitationPort {
			body = append(append(body, byte(len(ip))), ip...)
		} else {
			body = binary.BigEndian.AppendUint16(append(append(body, byte(len(ip)+1)), ip...), a.Port())
		}
	}
	sum := labelled("serialspan invitation checksum v1", body)
	return invitationPrefix + lowerBase32.EncodeToString(append(body, sum[:invitationCheckLen]...))
}

// ParseInvitation finds an invitation in what a person has pasted or typed: upper case,
// dashes, line breaks, and words before and after it do no harm.
func ParseInvitation(text string) (Invitation, error) {
	text = strings.Map(func(r rune) rune {
		if r == '-' || unicode.IsSpace(r) {
			return -1
		}
		return unicode.ToLower(r)
	}, text)
	_, encoded, ok := strings.Cut(text, invitationPrefix)
	if !ok {
		return Invitation{}, fmt.Errorf("read invitation: %w: %w", ErrInvitation, wrongPrefix(text, invitationPrefix))
	}

	// This base32 has no 0, 1 and 8: people type them for o, l and b.
	encoded = strings.NewReplacer("0", "o", "1", "l", "8", "b").Replace(encoded)
	const maxLen = 1 + invitationKeyLen + MaxInvitationAddrs*(1+16+2) + invitationCheckLen
	end := min(len(encoded), lowerBase32.EncodedLen(maxLen))
	isForeign := func(c rune) bool { return (c < 'a' || c > 'z') && (c < '2' || c > '7') }
	if i := strings.IndexFunc(encoded[:end], isForeign); i >= 0 {
		end = i
	}

	i, err := decodeInvitation(encoded[:end])
	if err != nil {
		return Invitation{}, fmt.Errorf("read invitation: %w: %w", ErrInvitation, err)
	}
	return i, nil
}

var errMistyped = errors.New("a character is wrong or missing")

// decodeInvitation reads the invitation at the beginning of letters. It ignores what
// follows: a word that was pasted with the invitation.
func decodeInvitation(letters string) (i Invitation, err error) {
	n := len(letters)
	for n%8 == 1 || n%8 == 3 || n%8 == 6 {
		n-- // no text of base32 has this length
	}
	raw, err := lowerBase32.DecodeString(letters[:n])
	if err != nil {
		return Invitation{}, errMistyped
	}

	rest := raw
	// take sets err and returns zeros if the text is too short. err is checked after all fields have
	// been read.
	take := func(n int) []byte {
		if len(rest) < n {
			err = errMistyped
			return make([]byte, n)
		}
		taken := rest[:n]
		rest = rest[n:]
		return taken
	}

	count := int(take(1)[0])
	if count > MaxInvitationAddrs {
		return Invitation{}, errMistyped
	}
	i.Key = oneTimeKey([invitationKeyLen]byte(take(invitationKeyLen)))
	for range count {
		length := int(take(1)[0])
		hasPort := length&1 != 0
		addr, ok := netip.AddrFromSlice(take(length &^ 1))
		if !ok {
			return Invitation{}, errMistyped
		}
		port := uint16(invitationPort)
		if hasPort {
			port = binary.BigEndian.Uint16(take(2))
		}
		i.Addrs = append(i.Addrs, netip.AddrPortFrom(addr.Unmap(), port))
	}

	sum := labelled("serialspan invitation checksum v1", raw[:len(raw)-len(rest)])
	if subtle.ConstantTimeCompare(sum[:invitationCheckLen], take(invitationCheckLen)) != 1 {
		err = errMistyped
	}
	if err != nil {
		return Invitation{}, err
	}
	return i, nil
}
