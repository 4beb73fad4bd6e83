package meshtest

import (
	"context"
	"encoding/binary"
	"net"
	"net/netip"
	"slices"
	"sync"

	"github.com/serialspan/serialspan/mesh/internal/chans"
	"github.com/serialspan/serialspan/mesh/internal/memnet"
	"github.com/serialspan/serialspan/mesh/kubespan"
)

// KubeSpan is a simulated KubeSpan network. Nodes that are started with Options.KubeSpan join it. Each
// gets a KubeSpan address in addition to its primary address. As in Talos, datagrams from one of these
// nodes to the primary address of another also go through KubeSpan, even if it is down, unless the sender
// marks them.
type KubeSpan struct {
	// Unprivileged prevents the nodes' agents from reading KubeSpan's peers and from marking datagrams.
	// Set it before starting nodes.
	Unprivileged bool

	net           *Network
	prefix        netip.Prefix
	nodes         []*spanNode
	assignedAddrs uint64
}

// KubeSpan creates a KubeSpan without nodes.
func (n *Network) KubeSpan() *KubeSpan {
	return &KubeSpan{net: n, prefix: netip.MustParsePrefix("fd7f:175a:b97c:5602::/64")}
}

// Kill takes down all links of the KubeSpan. Datagrams in it are lost, and the nodes are not notified.
// Revive restores the links.
func (k *KubeSpan) Kill() { k.net.hub.Cut(k.addrs(), k.addrs()) }

// Revive restores the links that Kill took down.
func (k *KubeSpan) Revive() { k.net.hub.Heal(k.addrs(), k.addrs()) }

// Leave removes the KubeSpan's interface from a node.
func (k *KubeSpan) Leave(n *Node) {
	n.socket.SetOverlay(netip.Addr{})
	n.span.addr = netip.Addr{}
	k.notify()
}

// Enter gives a node a new address in the KubeSpan. It replaces any previous address.
func (k *KubeSpan) Enter(n *Node) {
	k.assignedAddrs++
	b := k.prefix.Addr().As16()
	binary.BigEndian.PutUint64(b[8:], k.assignedAddrs)
	n.span.addr = netip.AddrFrom16(b)
	n.socket.SetOverlay(n.span.addr)
	k.notify()
}

// add adds a node that is starting. A restarted node keeps its KubeSpan address.
func (k *KubeSpan) add(n *Node) *spanNode {
	old := slices.IndexFunc(k.nodes, func(s *spanNode) bool { return s.node.Addr == n.Addr })
	n.span = &spanNode{node: n, changes: make(chan struct{}, 1)}
	if k.Unprivileged {
		n.socket.Unprivileged()
	}
	if old < 0 {
		k.nodes = append(k.nodes, n.span)
		k.Enter(n)
		return n.span
	}
	n.span.addr = k.nodes[old].addr
	k.nodes[old] = n.span
	n.socket.SetOverlay(n.span.addr)
	k.notify()
	return n.span
}

// notify sends the current state of the KubeSpan to all its nodes.
func (k *KubeSpan) notify() {
	for _, s := range k.nodes {
		state := kubespan.State{Why: "no link named kubespan"}
		if s.addr.IsValid() {
			state = kubespan.State{
				Present: true, Address: s.addr, Prefix: k.prefix, Link: memnet.OverlayLink, MTU: 1420,
				Rule: true, Forced: true, Privileged: !k.Unprivileged,
			}
			for _, other := range k.nodes {
				if other != s && other.addr.IsValid() && !k.Unprivileged {
					own := netip.PrefixFrom(other.node.Addr.Addr(), 32)
					state.Peers = append(state.Peers, kubespan.Peer{Address: other.addr, NodeAddresses: []netip.Prefix{own}})
				}
			}
		}
		s.set(state)
	}
}

func (k *KubeSpan) addrs() (all []net.Addr) {
	for _, s := range k.nodes {
		if s.addr.IsValid() {
			all = append(all, memnet.UDPAddr(netip.AddrPortFrom(s.addr, s.node.Addr.Port())))
		}
	}
	return all
}

// spanNode is one node's view of its KubeSpan. It implements mesh.KubeSpan.
type spanNode struct {
	node    *Node
	addr    netip.Addr // only the goroutine of the test uses it
	changes chan struct{}

	mu    sync.Mutex
	state kubespan.State
}

func (s *spanNode) set(state kubespan.State) {
	s.mu.Lock()
	s.state = state
	s.mu.Unlock()
	chans.Signal(s.changes)
}

// State returns the state that notify last set.
func (s *spanNode) State() kubespan.State {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state
}

// Changes returns a channel that receives a value after State has changed.
func (s *spanNode) Changes() <-chan struct{} { return s.changes }

// Run returns nil when ctx ends.
func (s *spanNode) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}
