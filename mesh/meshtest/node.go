package meshtest

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/memnet"
	"github.com/serialspan/serialspan/mesh/internal/memwg"
	"github.com/serialspan/serialspan/mesh/internal/tunnel"
)

// Options are the settings of a node. The zero value is a node that joins nobody;
// others can join through it.
type Options struct {
	Join        []*Node                                             // nodes to join through
	JoinAddress []string                                            // more addresses to join through
	Protocols   []string                                            // the protocols that Accept serves
	Relay       mesh.RelayMode                                      // default: auto
	Hub         bool                                                // see mesh.Config
	Leaf        bool                                                // see mesh.Config
	Ephemeral   bool                                                // see mesh.Config
	Metered     bool                                                // see mesh.Config
	Resolve     func(context.Context, string) ([]netip.Addr, error) // see mesh.Config
	ForgetAfter time.Duration                                       // default: mesh.DefaultForgetAfter
	OnBroadcast func([]byte)                                        // see mesh.Config
	Known       func([]byte) bool                                   // see mesh.Config
	Digest      func() [8]byte                                      // see mesh.Config
	OnDiffer    func(identity.NodeID)                               // see mesh.Config
	Admit       func(identity.NodeID) bool                          // default: everybody
	Admins      func() []identity.NodeID                            // default: none
	OnSecret    func(identity.Secret)                               // see mesh.Config
	OnRemoved   func(identity.NodeID)                               // see mesh.Config
	Secret      identity.Secret                                     // default: the network's
	StateDir    string                                              // default: a new one
	OtherBoard  bool                                                // see mesh.Config
	Addr        netip.AddrPort                                      // default: a new one
	NAT         NAT                                                 // the router in front of the node; default: none
	Wall        func() time.Time                                    // the node's wall clock; default: the clock of the synctest bubble
	Clock       func() mesh.Clock                                   // see mesh.Config
	KubeSpan    *KubeSpan                                           // the KubeSpan that the node joins; default: none
	WebSocket   mesh.WebSocket                                      // see mesh.Config
	PassThrough bool                                                // use package memwg in place of wireguard-go
	// Prepare is called before the node runs; default: nothing.
	Prepare func(*mesh.Mesh, *identity.Identity, identity.ClusterID)
	Logger  *slog.Logger // default: none
}

// NAT describes the router in front of a node.
type NAT struct {
	Kind    NATKind
	Timeout time.Duration // how long the router keeps an unused mapping; default 30 s
	LAN     string        // nodes with the same LAN reach each other at their private addresses; default none
}

// NATKind says how a router translates addresses. Both kinds let in datagrams only from
// addresses to which the node has sent.
type NATKind int

const (
	// NoNAT means that the node is not behind a router.
	NoNAT NATKind = iota
	// Cone shows the node at the same port to all members (endpoint-independent mapping).
	Cone
	// Symmetric shows the node at a different port to each member.
	Symmetric
)

// Node is a mesh node on a Network.
type Node struct {
	*mesh.Mesh
	Name string
	Addr netip.AddrPort // its UDP address
	Dir  string         // its state directory

	net     *Network
	options Options
	socket  *memnet.UDP
	store   *mesh.Store
	span    *spanNode
	cancel  context.CancelFunc
	done    chan error
	stopped bool
	crashed bool
}

// Start starts a node. It stops at the end of the test, if not before.
func (n *Network) Start(name string, o Options) *Node {
	n.t.Helper()
	if o.Secret == (identity.Secret{}) {
		o.Secret = n.secret
	}
	if o.StateDir == "" {
		o.StateDir = n.t.TempDir()
	}
	if !o.Addr.IsValid() {
		o.Addr = n.nextAddr()
	}

	store, err := mesh.OpenStore(o.StateDir, "machine of "+name)
	n.fatal(err, "start %s", name)
	node := &Node{Name: name, Addr: o.Addr, Dir: o.StateDir, net: n, options: o, socket: n.socket(o), store: store, done: make(chan error, 1)}

	join := o.JoinAddress
	for _, other := range o.Join {
		join = append(join, other.Addr.String())
	}
	var span mesh.KubeSpan
	if o.KubeSpan != nil {
		node.span = o.KubeSpan.add(node)
		span = node.span
	}
	var newDevice tunnel.NewDevice
	if o.PassThrough {
		newDevice = memwg.New
	}

	node.Mesh, err = mesh.New(mesh.Config{
		Hub: o.Hub, Leaf: o.Leaf, Ephemeral: o.Ephemeral,
		Store: store, Secret: o.Secret, Name: name, Socket: node.socket, Join: join, OtherBoard: o.OtherBoard, Metered: o.Metered, Resolve: o.Resolve,
		Protocols: o.Protocols, OnBroadcast: o.OnBroadcast, Known: o.Known, Digest: o.Digest, OnDiffer: o.OnDiffer,
		Relay: o.Relay, Admit: o.Admit, Admins: o.Admins, OnSecret: o.OnSecret, OnRemoved: o.OnRemoved,
		ForgetAfter: o.ForgetAfter, Wall: o.Wall, Clock: o.Clock, NewDevice: newDevice, KubeSpan: span, WebSocket: o.WebSocket, Logger: o.Logger,
		Addresses: func() ([]netip.Addr, error) { return []netip.Addr{o.Addr.Addr()}, nil },
	})
	n.fatal(err, "start %s", name)
	if o.Prepare != nil {
		o.Prepare(node.Mesh, node.Identity(), o.Secret.Cluster)
	}

	ctx, cancel := context.WithCancel(context.Background())
	node.cancel = cancel
	go func() {
		err := node.Run(ctx)
		node.socket.Close()
		store.Close()
		node.done <- err
	}()
	n.t.Cleanup(node.Stop)
	return node
}

// Identity returns the node's identity.
func (n *Node) Identity() *identity.Identity {
	id, _ := n.store.Identity()
	return id
}

// Traffic returns how many datagrams the node's socket has sent, and how many
// bytes with their IPv4 and UDP headers (28 each).
func (n *Node) Traffic() (datagrams, bytes uint64) {
	datagrams, bytes = n.socket.Sent()
	return datagrams, bytes + 28*datagrams
}

// socket creates a node's socket, behind its router if it has one. The router's outside address is derived
// from the node's private address, so it stays the same when the node restarts.
func (n *Network) socket(o Options) *memnet.UDP {
	if o.NAT.Kind == NoNAT {
		return n.hub.UDP(o.Addr)
	}
	outside := o.Addr.Addr().As4()
	outside[0], outside[1] = 198, 18 // 198.18.0.0/15 is reserved for tests (RFC 2544)
	return n.hub.UDPBehind(o.Addr, memnet.NAT{
		Public: netip.AddrFrom4(outside), Symmetric: o.NAT.Kind == Symmetric, Timeout: o.NAT.Timeout, LAN: o.NAT.LAN,
	})
}

// Sent returns the traffic that the node has sent since it started, grouped by the first byte of each
// datagram. That byte is a WireGuard message type from 1 to 4, or a type of package join or probe.
func (n *Node) Sent() map[byte]Traffic {
	sent := make(map[byte]Traffic)
	for kind, t := range n.socket.SentByType() {
		sent[kind] = Traffic(t)
	}
	return sent
}

// Silence returns the longest interval so far in which this node sent nothing to the address of the given node.
func (n *Node) Silence(to *Node) time.Duration { return n.socket.Silence(to.Addr) }

// ForgetFlows makes the node's router forget all flows except those to the given nodes, as if the other
// flows had timed out.
func (n *Node) ForgetFlows(except ...*Node) {
	var kept []netip.AddrPort
	for _, other := range except {
		kept = append(kept, other.Addr)
	}
	n.net.hub.Forget(n.socket, kept...)
}

// Traffic counts datagrams and their bytes, without IP and UDP headers.
type Traffic struct{ Datagrams, Bytes uint64 }

// Stop shuts the node down cleanly, which notifies the other members.
func (n *Node) Stop() {
	if n.stopped {
		return
	}
	n.stopped = true
	n.cancel()
	if err := <-n.done; err != nil && !(n.crashed && errors.Is(err, net.ErrClosed)) {
		n.net.t.Errorf("node %s: %v", n.Name, err)
	}
}

// Crash stops the node as a power cut would, without notifying the other members.
func (n *Node) Crash() {
	n.crashed = true
	n.socket.Close()
	n.Stop()
}

// Restart starts the node again, on its state directory and address, after
// Stop or Crash.
func (n *Node) Restart() *Node {
	o := n.options
	o.StateDir = n.Dir
	o.Addr = n.Addr
	return n.net.Start(n.Name, o)
}

// Member returns the entry for other in this node's member list. ok is false if there is no such entry.
func (n *Node) Member(other *Node) (member mesh.Member, ok bool) {
	for _, m := range n.Members() {
		if m.ID == other.Self() {
			return m, true
		}
	}
	return mesh.Member{}, false
}

// State returns the state of other in this node's member list.
func (n *Node) State(other *Node) mesh.State {
	m, _ := n.Member(other)
	return m.State
}

func addrs(nodes []*Node) []net.Addr {
	var all []net.Addr
	for _, n := range nodes {
		all = append(all, memnet.UDPAddr(n.Addr))
	}
	return all
}
