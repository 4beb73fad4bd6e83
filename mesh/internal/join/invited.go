package join

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/roster"
)

const (
	// InvitationLifetime is how long an invitation is valid.
	InvitationLifetime = 15 * time.Minute

	// MaxInvitations is the maximum number of valid invitations. Beyond that, a new one replaces the
	// oldest.
	MaxInvitations = 4
)

// guestID returns the handshake ID that a guest with this invitation uses. A member tries an invitation
// only on messages with that ID, so open invitations do not increase the cost of handling junk.
func guestID(key identity.Secret) handshakeID { return handshakeID(key.Cluster[:4]) }

// invitation is an invitation that this host has issued. It is kept until it expires, even after it has
// been used, so that a second guest can be told that it was used.
//
//	unused ──▶ used by one message 1 (whose repeats get the same response) ──▶ expired
type invitation struct {
	key   identity.Secret
	until time.Duration
	used  [16]byte // start of the ephemeral key in the message 1 that used the invitation
	reply []byte   // our response to that message; nil while the invitation is unused
}

// Invite registers an invitation, which is valid for InvitationLifetime from now. The first guest that
// presents it receives the cluster secret.
func (m *Machine) Invite(now time.Duration, key identity.Secret) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.expireInvitations(now)
	if len(m.invitations) >= MaxInvitations {
		m.invitations = m.invitations[1:]
	}
	m.invitations = append(m.invitations, &invitation{key: key, until: now + InvitationLifetime})
}

func (m *Machine) expireInvitations(now time.Duration) {
	m.invitations = slices.DeleteFunc(m.invitations, func(i *invitation) bool { return now >= i.until })
}

// openInvited decrypts a message 1 with the matching invitation. It returns nil if none matches.
func (m *Machine) openInvited(now time.Duration, id handshakeID, message []byte) (*invitation, *handshake, []byte) {
	m.expireInvitations(now)
	for _, i := range m.invitations {
		if guestID(i.key) != id {
			continue
		}
		h, err := m.newHandshake(false, i.key.Cluster, i.key.JoinKey())
		if err != nil {
			return nil, nil, nil
		}
		if plain, err := h.accept(bytes.Clone(message)); err == nil {
			return i, h, plain
		}
	}
	return nil, nil, nil
}

// respondToGuest sends the cluster secret to a guest that has presented an invitation, or refuses the
// guest.
func (m *Machine) respondToGuest(from netip.AddrPort, id handshakeID, ephemeral [16]byte, i *invitation, h *handshake, plain []byte) Result {
	p, err := decodeVersioned(plain)
	switch {
	case err != nil || (p.Version == protocolVersion && !roster.ValidName(p.Name)):
		return m.refuse(nil, &RefusedError{Addr: from, Err: ErrRecord})
	case p.Version != protocolVersion:
		return m.respondWithRefusal(h, id, refusalVersion, &RefusedError{Addr: from, Version: p.Version, Err: ErrVersion})
	case i.reply != nil && i.used == ephemeral:
		m.stats.Repeated++
		return Result{Reply: bytes.Clone(i.reply)} // the first response may have been lost; only this guest can decrypt it
	case i.reply != nil:
		return m.respondWithRefusal(h, id, refusalUsed, &RefusedError{Addr: from, Err: ErrUsed})
	}

	reply, err := secondMessage(h, id, handshakeID{}, &payload{Version: protocolVersion, SeenAs: encodeAddr(from), Secret: []byte(m.config.Current().Text())})
	if err != nil {
		return m.refuse(nil, &RefusedError{Addr: from, Err: ErrRecord}) // the guest's ephemeral key is a low-order point
	}

	i.used = ephemeral
	i.reply = reply
	m.stats.Answered++
	return Result{Reply: bytes.Clone(reply), Guest: p.Name}
}

// Guest is the guest's side of a handshake with an invitation. It needs no node
// identity. It is not safe for concurrent use.
type Guest struct {
	id        handshakeID
	handshake *handshake
}

// NewGuest returns a guest and its message 1. The caller may send that message to several addresses,
// any number of times. name is displayed to users on the member's side.
func NewGuest(key identity.Secret, name string, random io.Reader) (*Guest, []byte, error) {
	fail := func(err error) (*Guest, []byte, error) {
		return nil, nil, fmt.Errorf("present invitation: %w", err)
	}

	g := Guest{id: guestID(key)}
	var ephemeral, static [keyLen]byte
	for _, b := range [][]byte{ephemeral[:], static[:]} {
		if _, err := io.ReadFull(random, b); err != nil {
			return fail(err)
		}
	}
	private, err := identity.WireGuardPrivateFrom(static)
	if err != nil {
		return fail(err)
	}

	if g.handshake, err = newHandshake(key.Cluster, key.JoinKey(), private, true, ephemeral); err != nil {
		return fail(err)
	}
	datagram, err := firstMessage(g.handshake, g.id, &payload{Version: protocolVersion, Name: name})
	if err != nil {
		return fail(err)
	}
	return &g, datagram, nil
}

// ErrStray means that a datagram is not a response to this guest. The caller should wait for the next
// datagram.
var ErrStray = errors.New("no response to this invitation")

// Open decrypts a datagram that arrived from an address, and returns the cluster secret. The error is
// ErrStray or a *RefusedError.
func (g *Guest) Open(from netip.AddrPort, datagram []byte) (identity.Secret, error) {
	if len(datagram) < minSecond || datagram[0] != TypeSecond || handshakeID(datagram[1:5]) != g.id {
		return identity.Secret{}, ErrStray
	}
	plain, _, err := g.handshake.open(datagram[9:])
	if err != nil {
		return identity.Secret{}, ErrStray
	}

	p, err := decodeVersioned(plain)
	switch {
	case err != nil:
	case p.Refusal != refusalNone:
		return identity.Secret{}, &RefusedError{Addr: from, Side: There, Version: p.Version, Err: p.Refusal.err()}
	default:
		var secret identity.Secret
		if secret, err = identity.ParseSecret(string(p.Secret)); err == nil {
			return secret, nil
		}
	}
	return identity.Secret{}, &RefusedError{Addr: from, Err: ErrRecord}
}
