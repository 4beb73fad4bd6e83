package gossip_test

import (
	"context"
	"crypto/ed25519"
	"errors"
	"net"
	"net/netip"
	"sync"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/gossip"
	"github.com/serialspan/serialspan/mesh/internal/memnet"
	"github.com/serialspan/serialspan/mesh/internal/quicnet"
	"github.com/serialspan/serialspan/tests/seeds"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// record returns a simplified node record, which consists of a version, a public key and a signature.
func record(id *identity.Identity, version byte) []byte {
	body := append([]byte{version}, id.Public()...)
	return append(body, id.Sign("test record", body)...)
}

// leaving is the record version that marks a member as leaving.
const leaving = 200

func verify(meta []byte) (gossip.Record, error) {
	const body = 1 + ed25519.PublicKeySize
	if len(meta) != body+ed25519.SignatureSize {
		return gossip.Record{}, errors.New("wrong size")
	}
	key := ed25519.PublicKey(meta[1:body])
	if !identity.Verify(key, "test record", meta[:body], meta[body:]) {
		return gossip.Record{}, errors.New("wrong signature")
	}
	return gossip.Record{ID: identity.NodeIDOf(key), Order: uint32(meta[0]), Leaving: meta[0] == leaving}, nil
}

func meshAddress(id identity.NodeID) netip.Addr {
	a := [16]byte{0xfd, 1}
	copy(a[8:], id[:8])
	return netip.AddrFrom16(a)
}

// cluster is a set of nodes with separate in-memory networks for packets and for streams. cut affects both.
type cluster struct {
	t                *testing.T
	packets, streams *memnet.Hub
	nodes            []*node
}

type node struct {
	*gossip.Gossip
	identity *identity.Identity
	id       identity.NodeID
	cancel   func()
	ended    chan struct{}

	mu       sync.Mutex
	meta     []byte
	messages map[string]int
	records  map[identity.NodeID][]byte
	changes  int
}

func newCluster(t *testing.T, link memnet.Link) *cluster {
	// memberlist's outstanding pings take up to a minute to time out. Wait for them, because virtual time stops
	// when the test ends.
	t.Cleanup(func() { time.Sleep(time.Minute) })
	cryptotest.SetGlobalRandom(t, seeds.One(t))
	return &cluster{
		t:       t,
		packets: memnet.New(memnet.Config{Link: link, Seed: 1}),
		streams: memnet.New(memnet.Config{Link: link, Seed: 2}),
	}
}

// start runs a node whose identity is derived from index, with the given record version.
func (c *cluster) start(index int, version byte, change func(*gossip.Config)) *node {
	c.t.Helper()
	id := identity.FromSeed([32]byte{byte(index), 7})
	n := &node{
		identity: id, id: id.ID(), ended: make(chan struct{}), meta: record(id, version),
		messages: make(map[string]int), records: make(map[identity.NodeID][]byte),
	}

	packets, quicPackets := c.packets.Conn(memnet.AddrOf(n.id)), c.streams.Conn(memnet.AddrOf(n.id))
	q, err := quicnet.New(quicnet.Config{Identity: id, PacketConn: quicPackets, Addr: memnet.AddrOf, NodeOf: memnet.NodeOf})
	if err != nil {
		c.t.Fatal(err)
	}
	if err := q.Listen("gossip"); err != nil {
		c.t.Fatal(err)
	}

	cfg := gossip.Config{
		Self: n.id, Address: meshAddress, Label: "cluster-one", Key: [32]byte{1, 2, 3},
		Meta: n.ownMeta,
		Verify: func(meta []byte) (gossip.Record, error) {
			r, err := verify(meta)
			r.Apply = func() { n.mu.Lock(); defer n.mu.Unlock(); n.records[r.ID] = meta }
			return r, err
		},
		Packets: packets, Addr: memnet.AddrOf, NodeOf: memnet.NodeOf,
		DialStream: func(ctx context.Context, id identity.NodeID) (net.Conn, error) {
			return q.Dial(ctx, id, "gossip")
		},
		AcceptStream: func(ctx context.Context) (net.Conn, identity.NodeID, error) {
			return q.Accept(ctx, "gossip")
		},
		OnSuspected: func(order uint32) {
			if meta, err := verify(n.ownMeta()); err == nil && meta.Order == order {
				n.setMeta(record(id, byte(order)+1))
			}
		},
		OnMessage: func(m []byte) { n.mu.Lock(); defer n.mu.Unlock(); n.messages[string(m)]++ },
		OnChange: func([]gossip.Member) {
			_ = n.Members() // OnChange may call back into Gossip
			n.mu.Lock()
			defer n.mu.Unlock()
			n.changes++
		},
	}
	if change != nil {
		change(&cfg)
	}

	g, err := gossip.New(cfg)
	if err != nil {
		c.t.Fatal(err)
	}
	n.Gossip = g

	ctx, cancel := context.WithCancel(context.Background())
	n.cancel = cancel
	go func() {
		defer close(n.ended)
		var wg sync.WaitGroup
		quicCtx, quicEnd := context.WithCancel(context.Background())
		wg.Go(func() {
			if err := q.Run(quicCtx); err != nil {
				c.t.Errorf("run quicnet: %v", err)
			}
		})
		if err := g.Run(ctx); err != nil {
			c.t.Errorf("run gossip: %v", err)
		}
		quicEnd()
		wg.Wait()
		_ = packets.Close()
		_ = quicPackets.Close()
	}()

	c.t.Cleanup(n.stop)
	c.nodes = append(c.nodes, n)
	return n
}

// stop shuts the node down without calling Leave.
func (n *node) stop() {
	n.cancel()
	<-n.ended
}

// Leave switches to the leaving record, and announces the node's departure.
func (n *node) Leave(timeout time.Duration) error {
	n.mu.Lock()
	n.meta = record(n.identity, leaving)
	n.mu.Unlock()
	return n.Gossip.Leave(timeout)
}

func (n *node) ownMeta() []byte {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.meta
}

func (n *node) setMeta(meta []byte) {
	n.mu.Lock()
	n.meta = meta
	n.mu.Unlock()
	n.UpdateMeta()
}

func (n *node) got(message string) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.messages[message]
}

func (n *node) state(id identity.NodeID) gossip.State {
	for _, m := range n.Members() {
		if m.ID == id {
			return m.State
		}
	}
	return 0
}

func (n *node) metaOf(id identity.NodeID) string {
	for _, m := range n.Members() {
		if m.ID == id {
			return string(m.Meta)
		}
	}
	return ""
}

func (c *cluster) cut(one, other []*node, down bool) {
	addrs := func(nodes []*node) (out []net.Addr) {
		for _, n := range nodes {
			out = append(out, memnet.AddrOf(n.id))
		}
		return out
	}
	for _, hub := range []*memnet.Hub{c.packets, c.streams} {
		if down {
			hub.Cut(addrs(one), addrs(other))
		} else {
			hub.Heal(addrs(one), addrs(other))
		}
	}
}

// within waits in virtual time until cond holds.
func within(t *testing.T, limit time.Duration, what string, cond func() bool) time.Duration {
	t.Helper()
	begin := time.Now()
	for !cond() {
		if time.Since(begin) >= limit {
			t.Fatalf("timed out after %v waiting for: %s", limit, what)
		}
		time.Sleep(10 * time.Millisecond)
	}
	return time.Since(begin)
}

func allAlive(nodes []*node) func() bool {
	return func() bool {
		for _, n := range nodes {
			for _, other := range nodes {
				if n.state(other.id) != gossip.Alive {
					return false
				}
			}
		}
		return true
	}
}

// startCluster starts count nodes, each joining through the previous one, and waits until all are alive.
func startCluster(t *testing.T, count int, link memnet.Link) *cluster {
	t.Helper()
	c := newCluster(t, link)
	for i := range count {
		n := c.start(i, 1, nil)
		if i > 0 {
			if err := n.Join(t.Context(), c.nodes[i-1].id); err != nil {
				t.Fatalf("Join: %v", err)
			}
		}
	}
	within(t, 20*time.Second, "everybody knows everybody", allAlive(c.nodes))
	synctest.Wait() // the callbacks run on separate goroutines
	return c
}

var lan = memnet.Link{Delay: 2 * time.Millisecond}
