package paths_test

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/congestion"
	"github.com/serialspan/serialspan/mesh/internal/memnet"
	"github.com/serialspan/serialspan/mesh/internal/memwg"
	"github.com/serialspan/serialspan/mesh/internal/paths"
	"github.com/serialspan/serialspan/mesh/internal/plane"
	"github.com/serialspan/serialspan/mesh/roster"
	"github.com/serialspan/serialspan/tests/seeds"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const delay = 10 * time.Millisecond // one-way delay

// node wraps Paths with a minimal stand-in for package mesh, which delivers records to the other nodes
// immediately.
type node struct {
	*paths.Paths
	t       *testing.T
	id      *identity.Identity
	private identity.WireGuardPrivate
	roster  *roster.Roster
	socket  *memnet.UDP
	span    span
	others  []*node

	mu      sync.Mutex
	epoch   uint64
	changes []paths.Change
}

// start runs n nodes that have separate addresses and know each other's records. Each of changes may edit a node's Config.
func start(t *testing.T, hub *memnet.Hub, n int, changes ...func(i int, c *paths.Config)) []*node {
	var nodes []*node
	for i := range n {
		one := &node{t: t, id: identity.FromSeed([32]byte{byte(i + 1)}), roster: roster.New(roster.Signed{})}
		one.socket = hub.UDP(netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, byte(i + 1)}), 51821))
		one.private = one.newKey()
		one.span.changes = make(chan struct{}, 1)
		config := paths.Config{
			Self: one.id.ID(), Private: one.private, Roster: one.roster, Socket: one.socket, Logger: slog.New(slog.DiscardHandler), Wall: time.Now,
			NewDevice:       memwg.New,
			KubeSpan:        &one.span,
			Addresses:       func() ([]netip.Addr, error) { return nil, nil },
			SendJoin:        func(netip.AddrPort) {},
			OnJoin:          func([]byte, netip.AddrPort, netip.Addr) {},
			OnOwn:           func() { one.publish() },
			OnVerified:      func(id identity.NodeID) { one.Status(id) },
			OnKubeSpanPeers: func() {},
			OnRekeyNeeded:   func() {},
			OnPath: func(c paths.Change) {
				one.mu.Lock()
				defer one.mu.Unlock()
				one.changes = append(one.changes, c)
			},
		}
		for _, change := range changes {
			change(i, &config)
		}
		one.Paths = paths.New(config)
		nodes = append(nodes, one)
	}

	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	t.Cleanup(func() { cancel(); running.Wait() })
	for i, one := range nodes {
		one.others = slices.Concat(nodes[:i], nodes[i+1:])
	}
	for _, one := range nodes {
		one.publish()
		running.Go(func() {
			if err := one.Run(ctx); err != nil {
				t.Error(err)
			}
		})
	}
	synctest.Wait()
	return nodes
}

func (n *node) newKey() identity.WireGuardPrivate {
	private, err := identity.NewWireGuardPrivate()
	if err != nil {
		n.t.Fatal(err)
	}
	return private
}

// publish signs a new record, and passes it to the other nodes.
func (n *node) publish() {
	n.mu.Lock()
	n.epoch++
	own := n.Self.Own()
	signed, err := roster.Sign(n.id, identity.ClusterID{}, roster.Record{
		Name: fmt.Sprint("node", n.socket.LocalAddr().Addr()), WireGuard: n.private.Public(), Epoch: n.epoch, Sequence: 1, Start: roster.Start{1},
		Endpoints: own.Endpoints, HomeRelays: own.HomeRelays, Relay: own.Relay, KubeSpan: own.KubeSpan,
	})
	n.mu.Unlock()
	if err != nil {
		n.t.Error(err)
		return
	}
	n.roster.SetSelf(signed)
	for _, other := range n.others {
		other.roster.Merge(signed)
		other.Follow(n.id.ID(), signed.Record())
	}
}

// sends reports whether a datagram from n reaches the other node within the given time. It retries, because
// datagrams are dropped until there is a path.
func (n *node) sends(to *node, within time.Duration) bool {
	conn := to.Gossip()
	for end := time.Now().Add(within); time.Now().Before(end); {
		if _, err := n.Gossip().WriteTo([]byte("hello"), plane.Addr{ID: to.id.ID()}); err != nil {
			n.t.Error(err)
		}
		_ = conn.SetReadDeadline(time.Now().Add(4 * delay))
		buf := make([]byte, 10)
		if size, from, err := conn.ReadFrom(buf); err == nil && from == (plane.Addr{ID: n.id.ID()}) {
			if string(buf[:size]) != "hello" {
				n.t.Errorf("received %q, want \"hello\"", buf[:size])
			}
			return true
		}
	}
	return false
}

func (n *node) takeChanges() []paths.Change {
	n.mu.Lock()
	defer n.mu.Unlock()
	changes := n.changes
	n.changes = nil
	return changes
}

// TestPath checks a path's status and events through the first datagram, an outage, and a restart of the member.
func TestPath(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cryptotest.SetGlobalRandom(t, seeds.One(t))
		hub := memnet.New(memnet.Config{Link: memnet.Link{Delay: delay}})
		nodes := start(t, hub, 2)
		a, b := nodes[0], nodes[1]
		member := b.id.ID()

		if !a.sends(b, time.Second) {
			t.Fatal("no datagram arrived within 1s")
		}
		status := a.Status(member)
		if status.Path != "direct" || status.Endpoint != b.socket.LocalAddr().String() {
			t.Errorf("the path is %q to %s, want direct to %v", status.Path, status.Endpoint, b.socket.LocalAddr())
		}
		if !status.Verified || status.InUse {
			t.Errorf("status = %+v, want verified and not in use", status)
		}
		if c := a.takeChanges(); len(c) != 1 || c[0] != (paths.Change{Member: member, Event: paths.Up}) {
			t.Errorf("changes %+v; want a first path", c)
		}

		done := a.InUse(member)
		defer done()
		time.Sleep(time.Second)
		at := func(n *node) []net.Addr { return []net.Addr{memnet.UDPAddr(n.socket.LocalAddr())} }
		hub.Cut(at(a), at(b))
		time.Sleep(3 * time.Second)
		if c := a.takeChanges(); len(c) > 0 {
			t.Errorf("changes = %+v, want none while the session is idle", c)
		}

		a.Wrote(member)
		time.Sleep(3 * time.Second)
		if c := a.takeChanges(); len(c) != 1 || c[0].Event != paths.Lost {
			t.Errorf("changes = %+v, want one Lost event", c)
		}

		if silent := a.Ask(t.Context(), nil); len(silent) > 0 {
			t.Errorf("Ask without members = %v, want none", silent)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if silent := a.Ask(ctx, []identity.NodeID{member}); len(silent) != 1 {
			t.Errorf("%v are silent; want the member", silent)
		}

		hub.Heal(at(a), at(b))
		if silent := a.Ask(t.Context(), []identity.NodeID{member}); len(silent) > 0 {
			t.Errorf("Ask after the outage = %v, want no silent members", silent)
		}
		time.Sleep(4 * delay)
		if c := a.takeChanges(); len(c) != 1 || c[0].Event != paths.Up || c[0].Outage < 2*time.Second {
			t.Errorf("changes %+v; want a path after an outage", c)
		}

		b.private = b.newKey()
		b.Rekey(b.private, 1)
		b.publish()
		if !a.sends(b, time.Second) {
			t.Error("no datagram arrived after the member changed its key")
		}
		synctest.Wait()
		if c := a.takeChanges(); !slices.ContainsFunc(c, func(c paths.Change) bool { return c.Event == paths.Rekeyed }) {
			t.Errorf("changes = %+v, want a Rekeyed event", c)
		}

		a.Quality.Observe(member, congestion.Sample{})
		a.Forget(member)
		if n := a.Quality.Gauges(); n != 0 {
			t.Errorf("%d gauges remain after Forget, want none", n)
		}
		if s := a.Status(member); s.Verified || s.Path != "" {
			t.Errorf("status after Forget = %+v, want unverified and no path", s)
		}
	})
}

// Two nodes that cannot reach each other directly use a third node as a relay.
func TestRelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cryptotest.SetGlobalRandom(t, seeds.One(t))
		hub := memnet.New(memnet.Config{Link: memnet.Link{Delay: delay}})
		nodes := start(t, hub, 3)
		a, b, relay := nodes[0], nodes[1], nodes[2]
		hub.Cut([]net.Addr{memnet.UDPAddr(a.socket.LocalAddr())}, []net.Addr{memnet.UDPAddr(b.socket.LocalAddr())})

		if !a.sends(relay, time.Second) || !b.sends(relay, time.Second) {
			t.Fatal("the relay is not reached")
		}
		if !a.sends(b, 10*time.Second) {
			t.Fatal("nothing arrives through the relay")
		}
		if s := a.Status(b.id.ID()); s.Path != "via node192.0.2.3" {
			t.Errorf("path = %q, want \"via node192.0.2.3\"", s.Path)
		}
		if c := relay.Counters(); c.RelayPassed == 0 || c.RelayRefused > 0 {
			t.Errorf("the relay's counters are %+v, want some datagrams passed and none refused", c)
		}
	})
}
