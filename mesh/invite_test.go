package mesh_test

import (
	"context"
	"errors"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/meshtest"
)

// A host that is invited before a removal's secret is in use gets that secret, because the old one is about to expire.
func TestInviteDuringARemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, lan)
		nodes := start(net, meshtest.Options{PassThrough: true}, "server", "cabin")
		server := nodes[0]
		nodes[1].Crash()
		number, err := server.Rotate(mesh.RotateOptions{ForRemoval: true})
		if err != nil {
			t.Fatal(err)
		}
		invitation, err := server.Invite()
		if err != nil {
			t.Fatal(err)
		}

		socket := net.Socket()
		defer socket.Close()
		given, _, err := mesh.AskSecret(t.Context(), socket, invitation, "shed")
		if inUse := server.Secret().KeyNumber; err != nil || given.KeyNumber != number || inUse == number {
			t.Errorf("the guest got key %d and the error %v with key %d in use; want key %d before it is in use", given.KeyNumber, err, inUse, number)
		}
	})
}

// A host exchanges an invitation for the secret, even with 50 % packet loss. An invitation works only once, and
// only until it expires.
func TestInvite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, meshtest.Link{Delay: 10 * time.Millisecond, Loss: 0.5})
		hub := net.Start("hub", meshtest.Options{})
		ask := func(i identity.Invitation) (identity.Secret, netip.AddrPort, error) {
			socket := net.Socket()
			defer socket.Close()
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			return mesh.AskSecret(ctx, socket, i, "shed")
		}
		invite := func() identity.Invitation {
			i, err := hub.Invite()
			if err != nil {
				t.Fatal(err)
			}
			return i
		}

		i := invite()
		i.Addrs = append([]netip.AddrPort{netip.MustParseAddrPort("192.0.2.99:51821")}, i.Addrs...) // the first address is unreachable
		if given, from, err := ask(i); err != nil || given != net.Secret() || from != hub.Addr {
			t.Errorf("AskSecret = %v from %v, %v; want %v from %v", given, from, err, net.Secret(), hub.Addr)
		}

		if given, _, err := ask(i); !errors.Is(err, mesh.ErrInvitationUsed) || given != (identity.Secret{}) {
			t.Errorf("second AskSecret = %v, %v; want no secret and ErrInvitationUsed", given, err)
		}

		late := invite()
		time.Sleep(mesh.InvitationLifetime)
		if given, _, err := ask(late); !errors.Is(err, mesh.ErrNoAnswer) || given != (identity.Secret{}) {
			t.Errorf("AskSecret after the expiry = %v, %v; want no secret and ErrNoAnswer", given, err)
		}
	})
}
