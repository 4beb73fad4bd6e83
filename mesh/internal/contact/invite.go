package contact

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/join"
	"github.com/serialspan/serialspan/mesh/internal/paths"
)

// guestPause is how long a guest waits for a response before it sends its invitation again.
const guestPause = 250 * time.Millisecond

// Invite creates an invitation. The first host that presents it to this host, with AskSecret, receives the
// cluster secret. The invitation is valid for join.InvitationLifetime.
func (c *Contact) Invite() (identity.Invitation, error) {
	addrs := guestAddrs(c.cfg.Roster.Self().Record().Endpoints)
	if len(addrs) == 0 {
		return identity.Invitation{}, errors.New("create invitation: no network interface on this host has an address")
	}
	i, err := identity.NewInvitation(addrs)
	if err != nil {
		return i, err
	}
	c.join.Invite(c.now(), i.Key)
	return i, nil
}

// guestAddrs returns the endpoints sorted so that those which most hosts can reach come first. It omits
// private IPv6 addresses if there are other addresses, because they make the invitation long.
func guestAddrs(endpoints []netip.AddrPort) []netip.AddrPort {
	all := slices.Clone(endpoints)
	rank := func(a netip.AddrPort) int {
		switch ip := a.Addr(); {
		case ip.Is4() && paths.IsPublic(ip):
			return 0
		case ip.Is4():
			return 1
		case paths.IsPublic(ip):
			return 2
		}
		return 3
	}
	slices.SortStableFunc(all, func(a, b netip.AddrPort) int { return cmp.Compare(rank(a), rank(b)) })
	for len(all) > 1 && rank(all[len(all)-1]) == 3 {
		all = all[:len(all)-1]
	}
	return all
}

// GuestSocket is the UDP socket of a host that has no cluster secret yet.
type GuestSocket interface {
	ReadFrom(b []byte) (n int, from netip.AddrPort, local netip.Addr, link int, err error)
	WriteTo(b []byte, to netip.AddrPort, local netip.Addr) error
	SetReadDeadline(t time.Time) error
}

// AskSecret presents an invitation to the host that created it, and repeats that until the host responds or
// ctx ends. It returns the cluster secret and the address that responded. The inviting host logs name as the
// name of the guest.
//
// The error wraps ErrNoAnswer if there is no response. A host does not respond to an unknown or expired
// invitation either.
func AskSecret(ctx context.Context, socket GuestSocket, i identity.Invitation, name string) (identity.Secret, netip.AddrPort, error) {
	guest, datagram, err := join.NewGuest(i.Key, name, rand.Reader)
	if err != nil {
		return identity.Secret{}, netip.AddrPort{}, err
	}
	var secret identity.Secret
	var answered netip.AddrPort
	failed := presentInvitation(ctx, socket, i.Addrs, datagram, func(from netip.AddrPort, response []byte) bool {
		answered = from
		secret, err = guest.Open(from, response)
		return !errors.Is(err, join.ErrStray)
	})
	if failed != nil {
		return identity.Secret{}, netip.AddrPort{}, fmt.Errorf("present invitation: %w", failed)
	}
	return secret, answered, err
}

// presentInvitation repeatedly sends a guest's datagram to all addresses. It passes each received datagram to
// handle, until handle returns true or ctx ends.
func presentInvitation(
	ctx context.Context, socket GuestSocket, addrs []netip.AddrPort, datagram []byte, handle func(netip.AddrPort, []byte) (done bool),
) (err error) {
	defer context.AfterFunc(ctx, func() { _ = socket.SetReadDeadline(time.Unix(1, 0)) })()

	buf := make([]byte, join.FirstLen+1)
	for ctx.Err() == nil {
		var sent bool
		for _, addr := range addrs {
			if err = socket.WriteTo(datagram, addr, netip.Addr{}); err == nil {
				sent = true
			}
		}
		if !sent && err != nil {
			return err
		}

		_ = socket.SetReadDeadline(time.Now().Add(guestPause))
		for {
			n, from, _, _, err := socket.ReadFrom(buf)
			if errors.Is(err, os.ErrDeadlineExceeded) {
				break
			}
			if err != nil || handle(from, buf[:n]) {
				return err
			}
		}
	}
	return ErrNoAnswer
}
