package paths

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/congestion"
	"github.com/serialspan/serialspan/mesh/internal/plane"
	"github.com/serialspan/serialspan/mesh/internal/probe"
	"github.com/serialspan/serialspan/mesh/internal/topology"
	"github.com/serialspan/serialspan/mesh/internal/tunnel"
	"github.com/serialspan/serialspan/mesh/kubespan"
	"github.com/serialspan/serialspan/mesh/peering"
	"github.com/serialspan/serialspan/mesh/roster"
)

// Config is what Paths needs. All fields but KubeSpan, WebSockets, NewDevice, Metered, Hub, LocalNetworks and StreamRoundTrip must be set.
type Config struct {
	Self      identity.NodeID           // this node
	Cluster   identity.ClusterID        // whose mesh addresses the members have
	Private   identity.WireGuardPrivate // of this start
	Roster    *roster.Roster            // the newest record of each member
	Socket    Socket                    // open
	NewDevice tunnel.NewDevice          // nil: wireguard-go; only simulations set another
	KubeSpan  KubeSpan                  // nil: this host is in none
	Relay     RelayMode                 // whether to pass messages on for others
	// Metered: this node's line is paid by the byte. It has one home relay and no repeats.
	Metered bool
	// Hub: this node is a hub. It follows none, and has no home relays.
	Hub bool
	// LocalNetworks returns the networks on which members get long datagrams whole; nil: there are none.
	LocalNetworks func() []netip.Prefix
	WebSockets    WebSockets // the last resort
	// Advertise are addresses, besides those of the interfaces, at which others may try
	// to reach this node.
	Advertise []netip.AddrPort
	Addresses func() ([]netip.Addr, error) // this host's own
	Wall      func() time.Time             // the wall clock, which people see
	Logger    *slog.Logger                 // for changes of paths, and what goes wrong

	// StreamRoundTrip returns the latest round trip of the streams with a member; 0: there are none. It is
	// called with the lock of Paths held.
	StreamRoundTrip func(identity.NodeID) time.Duration

	// SendJoin begins a join handshake: a member there may not know our key.
	SendJoin func(to netip.AddrPort)
	// OnJoin gets each join message. It must not keep datagram.
	OnJoin func(datagram []byte, from netip.AddrPort, local netip.Addr)
	// OnOwn is called when Own has changed.
	OnOwn func()
	// OnVerified is called when a member has shown for the first time that it holds the
	// WireGuard key in its record.
	OnVerified func(identity.NodeID)
	// OnView is called when this node's hubs or its distant members have changed.
	OnView func()
	// OnPath is called when the path to a member has changed.
	OnPath func(Change)
	// OnKubeSpanPeers is called when the KubeSpan of this host has new nodes: some of them
	// may be members.
	OnKubeSpanPeers func()
	// OnKeyBurnt is called when this node needs another WireGuard key, because its wall
	// clock went back. Rekey must follow.
	OnKeyBurnt func()
}

// Socket is the node's UDP socket.
type Socket interface {
	tunnel.Socket
	// SetMark gives all datagrams sent from now on a firewall mark; 0: none. Without the
	// right to do so, its error unwraps to os.ErrPermission.
	SetMark(mark uint32) error
	LocalAddr() netip.AddrPort
}

// KubeSpan follows the KubeSpan of this host.
type KubeSpan interface {
	// State is what is known now; Changes has a value after it has changed.
	State() kubespan.State
	Changes() <-chan struct{}
	// Run follows it until ctx ends, and then returns nil.
	Run(ctx context.Context) error
}

// Event is what has happened to a path.
type Event int

const (
	// Up: there is a path again, or for the first time.
	Up Event = iota + 1
	// Moved: datagrams take another path now.
	Moved
	// Answers: the path was silent for a moment, and answers again.
	Answers
	// Lost: there is no path any more.
	Lost
	// Rekeyed: the member or this node has another WireGuard key. Connections have to be made
	// anew.
	Rekeyed
)

// Change is an event of the path to a member.
type Change struct {
	Member identity.NodeID
	Event  Event
	Outage time.Duration // with Up: how long there was no path; 0: it is the first one
}

// Paths holds the paths to all members. Make one with New, then call Run once.
type Paths struct {
	*base

	// The parts. Each uses only those above it.
	Self           *Self
	KubeSpan       *HostKubeSpan
	core           *core
	Quality        *Quality
	WebSocketHosts *WebSocketHosts
	Hubs           *Hubs
	relays         *relays
	sizes          *sizes

	// Replies have their own queue, so that a handshake in progress does not time out behind new ones.
	probes, joins, joinReplies chan *datagram

	datagramPool sync.Pool     // of *datagram
	dropped      atomic.Uint64 // datagrams that came faster than Run could look at them

	// base.mu guards what follows.
	askWaiters map[chan struct{}]struct{} // calls of Ask that wait for answers
}

// New finds out the addresses of this host. Nothing is sent before Run.
func New(cfg Config) *Paths {
	b := &base{cfg: cfg, log: cfg.Logger, start: time.Now(), inbox: newInbox()}
	p := &Paths{
		base:         b,
		Self:         &Self{base: b},
		KubeSpan:     &HostKubeSpan{base: b},
		probes:       make(chan *datagram, maxQueued),
		joins:        make(chan *datagram, maxQueued),
		joinReplies:  make(chan *datagram, maxQueued),
		datagramPool: sync.Pool{New: func() any { return new(datagram) }},
		askWaiters:   make(map[chan struct{}]struct{}),
	}
	p.core = &core{
		base: b, kubeSpan: p.KubeSpan, private: cfg.Private,
		peering:     peering.New(newToken),
		peers:       make(map[identity.NodeID]*peer),
		keyHolders:  make(map[probe.Sender]identity.NodeID),
		openStreams: make(map[identity.NodeID]int),
	}
	p.Quality = &Quality{base: b, core: p.core, gauges: make(map[identity.NodeID]*congestion.Gauge)}
	p.WebSocketHosts = &WebSocketHosts{base: b, core: p.core, byID: make(map[identity.NodeID]*webSocketHost), seeds: make(map[string]*webSocketHost), expected: make(expected)}
	p.Hubs = &Hubs{base: b, core: p.core, partners: make(map[identity.NodeID]partnership)}
	b.view.Store(&topology.View{IsHub: cfg.Hub})
	p.relays = &relays{base: b, self: p.Self, core: p.core}
	p.sizes = &sizes{base: b, self: p.Self, core: p.core, relays: p.relays, trials: make(map[uint64]chan<- sizeResponse)}
	p.openWebSockets()
	p.KubeSpan.state.Store(&kubespan.State{})
	p.Self.own.Relay = cfg.Relay == RelayOn
	p.relays.forwarder.offered.Store(p.Self.own.Relay)
	p.Self.own.Endpoints = p.Self.findAddresses()
	p.core.tunnel = tunnel.New(tunnel.Config{
		Cluster: cfg.Cluster, Self: cfg.Self, Private: cfg.Private, Socket: p.cfg.Socket,
		Deliver: func(from identity.NodeID, kind byte, payload []byte) {
			p.core.plane.Deliver(from, plane.Kind(kind), payload)
		},
		Control:     p.receive,
		WantPath:    p.inbox.wantPath,
		Handshaking: p.inbox.noteHandshake,
		Unanswered:  p.inbox.noteUnacked,
		RelayKind:   byte(plane.Relay),
		NeedNewKey:  p.inbox.requestNewKey,
		Now:         p.now,
		Wall:        cfg.Wall,
		NewDevice:   cfg.NewDevice,
		Logger:      cfg.Logger,
	})
	p.core.plane = plane.New(plane.Config{Self: cfg.Self, Send: p.core.send, IsThin: p.Quality.hasLowBandwidth, Relay: p.relays.forward, Relayed: p.receiveRelayed})
	return p
}

// QUIC and Gossip return the connections on which those two reach members, by
// plane.Addr.
func (p *Paths) QUIC() net.PacketConn { return p.core.plane.QUIC() }

// Gossip is like QUIC.
func (p *Paths) Gossip() net.PacketConn { return p.core.plane.Gossip() }

// Run carries datagrams until ctx ends, and then returns nil. It fails if the socket
// does.
func (p *Paths) Run(ctx context.Context) error {
	running, ctx := errgroup.WithContext(ctx)
	running.Go(func() error {
		if err := p.core.tunnel.Run(ctx); err != nil {
			return fmt.Errorf("UDP socket at %v: %w", p.cfg.Socket.LocalAddr(), err)
		}
		return nil
	})
	running.Go(func() error { p.loop(ctx); return nil })
	running.Go(func() error { p.WebSocketHosts.webSockets.Run(ctx); return nil })
	if p.cfg.KubeSpan != nil {
		running.Go(func() error { return p.cfg.KubeSpan.Run(ctx) })
		running.Go(func() error { p.kubeSpanLoop(ctx); return nil })
	}
	return running.Wait()
}

// newToken draws the token of a probe.
func newToken() (token uint64) {
	var bytes [8]byte
	_, _ = rand.Read(bytes[:]) // never fails, crypto/rand
	for _, b := range bytes {
		token = token<<8 | uint64(b)
	}
	return token
}
