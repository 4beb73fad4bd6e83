// Package meshtest runs a network of whole mesh nodes in one process and in memory, for
// the tests of all packages. The test chooses delay, loss, cuts, stalls and crashes.
// Everything above the UDP socket is the real code.
//
// It works only in a testing/synctest bubble. So hours in a mesh take milliseconds, and nothing depends on
// how busy the host is. Create the Network inside the bubble; its cleanup then stops all nodes:
//
//	synctest.Test(t, func(t *testing.T) {
//		net := meshtest.New(t, meshtest.Link{Delay: 10 * time.Millisecond})
//		a := net.Start("a", meshtest.Options{})
//		b := net.Start("b", meshtest.Options{Join: []*meshtest.Node{a}})
//		net.WaitFor(time.Second, "b to be alive at a", func() bool { return a.State(b) == mesh.Alive })
//	})
package meshtest

import (
	"fmt"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/memnet"
)

// Link describes how datagrams travel between two nodes, in each direction.
type Link struct {
	Delay  time.Duration // one-way delay
	Jitter time.Duration // random extra delay, uniform in [0, Jitter); may reorder datagrams
	Loss   float64       // probability that a datagram is lost
	Twice  float64       // probability that a datagram arrives twice
	MTU    int           // datagrams with more bytes than this are lost; 0: no limit
}

// Network is an in-memory network with one cluster on it.
type Network struct {
	t      testing.TB
	hub    *memnet.Hub
	secret identity.Secret
	nodes  int
}

// New creates a network that uses link between all nodes.
func New(t testing.TB, link Link) *Network {
	t.Helper()
	return NewSeeded(t, link, 0)
}

// NewSeeded is New with a seed for losses, jitter, duplicates and stalls. Two runs with the same seed can
// still differ, because goroutine scheduling, map order, the nodes' own jitter and memberlist's choices vary.
// To get the same keys and NodeIDs, call cryptotest.SetGlobalRandom first. NewSeeded does not call it, because
// a parallel test must not.
func NewSeeded(t testing.TB, link Link, seed uint64) *Network {
	t.Helper()
	secret, err := identity.NewSecret()
	if err != nil {
		t.Fatal(err)
	}
	// The nodes' last pings time out within a minute. Virtual time stops when the test ends, so the minute
	// must pass here.
	t.Cleanup(func() { time.Sleep(time.Minute) })
	return &Network{t: t, secret: secret, hub: memnet.New(memnet.Config{Link: hubLink(link), Seed: seed})}
}

func hubLink(l Link) memnet.Link {
	return memnet.Link{Delay: l.Delay, Jitter: l.Jitter, Loss: l.Loss, Twice: l.Twice, MTU: l.MTU}
}

// Secret returns the cluster's secret.
func (n *Network) Secret() identity.Secret { return n.secret }

// Socket returns a UDP socket at a new address of the network, for a node that the test
// starts without Start.
func (n *Network) Socket() mesh.Socket { return n.hub.UDP(n.nextAddr()) }

// SocketAt is Socket at a given address. It replaces an earlier socket there.
func (n *Network) SocketAt(addr netip.AddrPort) mesh.Socket { return n.hub.UDP(addr) }

// SocketBehind is SocketAt behind a router.
func (n *Network) SocketBehind(addr netip.AddrPort, nat NAT) mesh.Socket {
	return n.socket(Options{Addr: addr, NAT: nat})
}

// SetLink changes the link between two nodes, both ways.
func (n *Network) SetLink(a, b *Node, l Link) {
	n.hub.SetLink(memnet.UDPAddr(a.Addr), memnet.UDPAddr(b.Addr), hubLink(l))
}

// SetDirection changes what happens to datagrams from one node to another.
func (n *Network) SetDirection(from, to *Node, l Link) {
	n.hub.SetDirection(memnet.UDPAddr(from.Addr), memnet.UDPAddr(to.Addr), hubLink(l))
}

// Cut takes down the links between two groups; Heal brings them up.
func (n *Network) Cut(one, other []*Node) { n.hub.Cut(addrs(one), addrs(other)) }

// Addr returns a new address for Options.Addr.
func (n *Network) Addr() netip.AddrPort { return n.nextAddr() }

// CutAddrs is Cut for two addresses, even if there are no nodes yet.
func (n *Network) CutAddrs(a, b netip.AddrPort) {
	n.hub.Cut([]net.Addr{memnet.UDPAddr(a)}, []net.Addr{memnet.UDPAddr(b)})
}

// Heal restores the links that Cut took down.
func (n *Network) Heal(one, other []*Node) { n.hub.Heal(addrs(one), addrs(other)) }

// HealAddrs restores the link that CutAddrs took down.
func (n *Network) HealAddrs(a, b netip.AddrPort) {
	n.hub.Heal([]net.Addr{memnet.UDPAddr(a)}, []net.Addr{memnet.UDPAddr(b)})
}

// Stall holds back the packets of the host at addr, as if the host got no CPU time. It returns
// immediately, with the time until the stall ends. The network's seed determines that time, from 0.1 to
// 3 s. If the host is already stalled, the later end applies. Hosts stall only when a test calls Stall.
//
// The stall affects the datagrams from and to the host, and the bytes of Line.TCP on the host's line. When
// it ends, they are released in order, and the stall itself loses none. Links and lines then treat them
// like any other burst. The host's goroutines and timers keep running.
func (n *Network) Stall(addr netip.AddrPort) time.Duration { return n.hub.Stall(memnet.UDPAddr(addr)) }

// Inject sends datagrams to a node from an address that no node has. It returns how many
// datagrams come back to that address within wait.
func (n *Network) Inject(from netip.AddrPort, to *Node, datagrams [][]byte, wait time.Duration) (answers int) {
	n.t.Helper()
	stranger := n.hub.UDP(from)
	defer stranger.Close()
	for _, d := range datagrams {
		if err := stranger.WriteTo(d, to.Addr, netip.Addr{}); err != nil {
			n.t.Fatal(err)
		}
		if len(datagrams) > 1 {
			time.Sleep(100 * time.Microsecond) // virtual time; it keeps the receiver's queue from overflowing
		}
	}

	stranger.SetReadDeadline(time.Now().Add(wait))
	buf := make([]byte, 2048)
	for {
		if _, _, _, _, err := stranger.ReadFrom(buf); err != nil {
			return answers
		}
		answers++
	}
}

// WaitFor waits until condition is true. It checks every millisecond of virtual time,
// and fails the test after limit. It returns how long it took.
func (n *Network) WaitFor(limit time.Duration, what string, condition func() bool) time.Duration {
	n.t.Helper()
	start := time.Now()
	for !condition() {
		if time.Since(start) > limit {
			n.t.Fatalf("waited %v for %s", limit, what)
		}
		time.Sleep(time.Millisecond)
	}
	return time.Since(start)
}

func (n *Network) nextAddr() netip.AddrPort {
	n.nodes++
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, byte(2 + n.nodes/250), byte(1 + n.nodes%250)}), mesh.DefaultPort)
}

func (n *Network) fatal(err error, what string, args ...any) {
	n.t.Helper()
	if err != nil {
		n.t.Fatalf("%s: %v", fmt.Sprintf(what, args...), err)
	}
}
