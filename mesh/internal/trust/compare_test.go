package trust_test

import (
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/trust"
	"github.com/serialspan/serialspan/mesh/internal/trust/admission"
	"github.com/serialspan/serialspan/mesh/internal/trust/keyring"
	"github.com/serialspan/serialspan/mesh/internal/trust/removal"
)

// scriptedID is the NodeID of every scriptedPeer.
var scriptedID = identity.NodeID{9}

// scriptedPeer plays one side of a comparison with host. It claims to have the cluster's first secret. That needs
// only the secret's tag, which the host reveals in its Hello.
type scriptedPeer struct {
	t      *testing.T
	host   *node
	secret identity.Secret     // the secret with which this peer authenticates itself to host
	update admission.KeyUpdate // the message that dial sends to host after authenticating
}

// dial starts a comparison, and reports whether the host has sent its current secret.
func (p scriptedPeer) dial() bool {
	conn, far := net.Pipe()
	defer conn.Close()
	p.host.dialed <- stream{far, scriptedID}

	transcript := admission.Transcript{Dialer: scriptedID, Accepter: p.host.id}
	transcript.DialerHello = send(p.t, conn, p.hello())
	transcript.AccepterHello = p.mustRead(conn, "Hello")
	p.mustRead(conn, "Proof")

	send(p.t, conn, transcript.Prove(p.secret, admission.Dialer))
	send(p.t, conn, p.update)
	return p.receivesSecret(conn)
}

// accept makes the host start a comparison, and reports whether the host has sent its current secret.
func (p scriptedPeer) accept() bool {
	c := p.host.cluster
	dialed := make(chan stream)
	c.mu.Lock()
	c.nodes = append(c.nodes, &node{id: scriptedID, dialed: dialed})
	c.mu.Unlock()

	var comparing sync.WaitGroup
	defer comparing.Wait()
	comparing.Go(func() { _ = p.host.Compare(p.t.Context(), scriptedID) }) // always fails, because the script ends early
	conn := <-dialed
	defer conn.Close()

	transcript := admission.Transcript{Dialer: p.host.id, Accepter: scriptedID}
	transcript.DialerHello = p.mustRead(conn, "Hello")
	transcript.AccepterHello = send(p.t, conn, p.hello())
	send(p.t, conn, transcript.Prove(p.secret, admission.Accepter))
	return p.receivesSecret(conn)
}

func (p scriptedPeer) hello() admission.Hello {
	first := keyring.Key{Secret: p.host.cluster.secret, InUse: true}
	return admission.Hello{Version: admission.Version, Keys: []admission.KeyTag{admission.Tag(first)}}
}

func (p scriptedPeer) mustRead(conn net.Conn, what string) []byte {
	frame, err := admission.ReadFrame(conn)
	if err != nil {
		p.t.Fatalf("read the host's %s: %v", what, err)
	}
	return frame
}

// receivesSecret reads until the host sends a KeyUpdate or closes the stream.
func (p scriptedPeer) receivesSecret(conn net.Conn) bool {
	isCurrent := func(k admission.KeyEntry) bool { return k.Secret == p.host.Secret().Text() }
	for {
		frame, err := admission.ReadFrame(conn)
		if err != nil {
			return false
		}

		update, err := admission.Parse[admission.KeyUpdate](frame)
		if err == nil {
			return slices.ContainsFunc(update.Keys, isCurrent)
		}
	}
}

// send writes a message, and returns its frame without the length prefix.
func send[M admission.Hello | admission.Proof | admission.KeyUpdate](t *testing.T, conn net.Conn, message M) []byte {
	wire, err := admission.Append(nil, message)
	if err != nil {
		t.Fatal(err)
	}

	_, _ = conn.Write(wire) // fails if the host has refused the previous message
	return wire[4:]
}

// rotate replaces the secret, and waits until the rotation is over.
func (n *node) rotate() {
	if _, err := n.Rotator.Rotate(trust.RotateOptions{}); err != nil {
		n.cluster.t.Fatal(err)
	}
	time.Sleep(time.Minute)
}

// After a rotation, a member claims to have the old secret. It gets the new one only if it proves that, whichever
// side starts the comparison.
func TestNewSecretNeedsProofOfOldSecret(t *testing.T) {
	for name, row := range map[string]struct {
		compare      func(scriptedPeer) bool
		hasOldSecret bool
	}{
		"dialer with the secret":      {scriptedPeer.dial, true},
		"dialer without the secret":   {scriptedPeer.dial, false},
		"accepter with the secret":    {scriptedPeer.accept, true},
		"accepter without the secret": {scriptedPeer.accept, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				host := c.start(nil)
				host.rotate()

				peer := scriptedPeer{t: t, host: host, secret: c.secret}
				if !row.hasOldSecret {
					peer.secret = identity.SecretOf(c.secret.Cluster, 1, [32]byte{99})
				}

				if got := row.compare(peer); got != row.hasOldSecret {
					t.Errorf("the peer received the new secret: %v, want %v", got, row.hasOldSecret)
				}
			})
		})
	}
}

// A host learns in the middle of a comparison that a second admin has removed the peer. The peer has already proved
// the old secret, but must not get the new one.
func TestRemovalDuringComparisonWithholdsSecret(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		admin := identity.FromSeed([32]byte{8})
		host := c.start(func(n *node) { n.admins = []identity.NodeID{n.id, admin.ID()} })
		host.rotate()

		statement, err := removal.Sign(admin, c.secret.Cluster, scriptedID, "stolen")
		if err != nil {
			t.Fatal(err)
		}
		peer := scriptedPeer{t: t, host: host, secret: c.secret, update: admission.KeyUpdate{Removals: [][]byte{statement.Wire()}}}

		if peer.dial() {
			t.Error("the removed peer received the new secret, want it withheld")
		}
		if !host.IsRemoved(scriptedID) {
			t.Error("the host ignored the removal in the comparison, want it enforced")
		}
	})
}

// A removed host rotates the secret, and gives it to a member that ignores the removal. The remover must not accept
// that secret from the member.
func TestSecretOfRemovedHostIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		remover, member, stolen := c.start(nil), c.start(nil), c.start(nil)
		if _, err := remover.Remove(stolen.id, "stolen"); err != nil {
			t.Fatal(err)
		}

		stolen.rotate()
		if got := member.Secret().KeyNumber; got != 2 {
			t.Fatalf("the member that ignores the removal uses key %d, want 2", got)
		}

		if err := remover.Compare(t.Context(), member.id); err != nil {
			t.Fatal(err)
		}
		if got := remover.Secret().KeyNumber; got != 1 {
			t.Errorf("the remover uses key %d, want 1", got)
		}
	})
}
