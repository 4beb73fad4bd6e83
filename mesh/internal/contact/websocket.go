package contact

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/join"
	"github.com/serialspan/serialspan/mesh/internal/websocket"
)

// DialKeys returns the keys with which this host authenticates when it opens a WebSocket.
func (c *Contact) DialKeys() [][32]byte { return c.join.OwnKeys() }

// AcceptKeys returns the keys that this host accepts from hosts that open a WebSocket to it.
func (c *Contact) AcceptKeys() [][32]byte { return c.join.KnownKeys(c.now()) }

// Unanswered returns those of addrs at which the last handshake got no response.
func (c *Contact) Unanswered(addrs []netip.AddrPort) []netip.AddrPort {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(addrs), func(a netip.AddrPort) bool { return c.unanswered[a] == 0 })
}

// seedsBehindWebSockets finds the seeds that are UDP addresses of members which this host reaches through a
// WebSocket. It maps each such seed to its member. These seeds do not respond, but that is not an error,
// because the member is connected.
func (c *Contact) seedsBehindWebSockets(alive []identity.NodeID) map[string]identity.NodeID {
	c.mu.Lock()
	seeds := slices.Clone(c.seeds)
	c.mu.Unlock()
	found := make(map[string]identity.NodeID)
	for _, id := range alive {
		if !c.cfg.Paths.Status(id).Route.IsWebSocket() {
			continue
		}
		for _, s := range seeds {
			if slices.ContainsFunc(s.addrs, func(a netip.AddrPort) bool { return c.cfg.Paths.IsAt(a, []identity.NodeID{id}) }) {
				found[s.Address] = id
			}
		}
	}
	return found
}

// AskSecretVia is like AskSecret, but tries UDP and a WebSocket to url in parallel. It returns the join
// address that responded first. If neither responds, it returns the error of the WebSocket.
func AskSecretVia(ctx context.Context, socket GuestSocket, i identity.Invitation, url, name string) (identity.Secret, string, error) {
	guest, datagram, err := join.NewGuest(i.Key, name, rand.Reader)
	if err != nil {
		return identity.Secret{}, "", err
	}

	ctx, answered := context.WithCancel(ctx)
	defer answered()
	var (
		mu      sync.Mutex // guards guest and the following results of the first response
		secret  identity.Secret
		address string
		refusal error
	)
	open := func(from netip.AddrPort, where string, answer []byte) (done bool) {
		mu.Lock()
		defer mu.Unlock()
		if address != "" {
			return true
		}

		secret, refusal = guest.Open(from, answer)
		if errors.Is(refusal, join.ErrStray) {
			return false
		}
		if refused, ok := errors.AsType[*join.RefusedError](refusal); ok {
			refused.Where = where
		}
		address = where
		answered()
		return true
	}

	var asking sync.WaitGroup
	asking.Go(func() {
		// UDP is expected to fail.
		_ = presentInvitation(ctx, socket, i.Addrs, datagram, func(from netip.AddrPort, answer []byte) bool { return open(from, from.String(), answer) })
	})
	err = websocket.Exchange(ctx, url, i.Key.JoinKey(), datagram, func(answer []byte) bool { return open(netip.AddrPort{}, url, answer) })
	asking.Wait()

	if address == "" {
		return identity.Secret{}, "", fmt.Errorf("present invitation: no response over UDP, and %w", err)
	}
	return secret, address, refusal
}
