package websocket

import (
	"bytes"
	"context"
	"crypto/sha256"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// These limits apply to accepted links; see the package comment.
const (
	maxUnproven  = 16
	maxProven    = 1024
	maxPerMember = 2 // a member that reconnects has two links for a moment
)

// DialFunc opens a TCP connection, as net.Dialer.DialContext does.
type DialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// Config configures Links. All fields except Listener and Dial are required.
type Config struct {
	Listener net.Listener // closed by Run; if nil, no links are accepted
	// Dial replaces the network in simulations. By default, Links uses TCP, through the proxy that is
	// set in the environment.
	Dial DialFunc
	// DialKeys returns the join keys for the header of our requests. AcceptKeys returns the join keys
	// that incoming requests may use.
	DialKeys, AcceptKeys func() [][32]byte
	// Deliver is called with each received datagram, which is never empty. It must not block, or retain
	// datagram.
	Deliver func(datagram []byte, from netip.AddrPort, proven bool)
	// OnClose is called when a proven link has ended.
	OnClose func(netip.AddrPort)
	Logger  *slog.Logger // receives debug events
}

// Links manages the WebSockets of a host. Create it with New, and then call Run once. It is safe for
// concurrent use.
type Links struct {
	cfg     Config
	start   time.Time
	dials   chan *link    // new links that Run has to dial
	dropped atomic.Uint64 // datagrams dropped because a link's queue was full or too slow

	mu       sync.Mutex // guards the fields below, and link.member
	byAddr   map[netip.AddrPort]*link
	accepted []*link // oldest first
	targets  map[netip.AddrPort]*target
}

// New returns a Links that has no links yet.
func New(cfg Config) *Links {
	return &Links{
		cfg: cfg, start: time.Now(), dials: make(chan *link, maxTargets),
		byAddr: make(map[netip.AddrPort]*link), targets: make(map[netip.AddrPort]*target),
	}
}

// Run dials and accepts links until ctx ends, and then closes all of them.
func (l *Links) Run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	if l.cfg.Listener != nil {
		running.Go(func() { l.serve(ctx) })
	}
	for {
		select {
		case <-ctx.Done():
			return
		case k := <-l.dials:
			running.Go(func() { l.dial(ctx, k) })
		}
	}
}

func (l *Links) now() time.Duration { return time.Since(l.start) }

// The port in a link's address shows which side opened the link.
const dialledPort, acceptedPort = 1, 2

// address derives the address of a link from a name. The addresses of different links differ within the
// first 64 bits, because package join applies its rate limits per /64.
func address(name string, port uint16) netip.AddrPort {
	sum := sha256.Sum256([]byte(name))
	sum[0], sum[1] = 0xff, 0
	return netip.AddrPortFrom(netip.AddrFrom16([16]byte(sum[:16])), port)
}

// AddrOf returns the address of the link that Dial opens for a URL.
func AddrOf(url string) netip.AddrPort { return address(url, dialledPort) }

// IsDialled reports whether this host opened the link at an address.
func IsDialled(addr netip.AddrPort) bool { return addr.Port() == dialledPort }

// Send queues a copy of a datagram, and reports whether it did. It never blocks. It drops the datagram
// if there is no link at the address, or if the link's queue is full. A link that is still being
// dialled sends the datagram once it is open.
func (l *Links) Send(datagram []byte, to netip.AddrPort) (taken bool) {
	l.mu.Lock()
	k := l.byAddr[to]
	l.mu.Unlock()
	if k == nil {
		return false
	}
	select {
	case k.queue <- queued{bytes.Clone(datagram), l.now()}:
		return true
	default:
		l.dropped.Add(1)
		return false
	}
}

// Dropped returns the number of datagrams that were dropped because a link's queue was full, or because
// they waited in it for too long.
func (l *Links) Dropped() uint64 { return l.dropped.Load() }

// Prove records that a member has authenticated itself on a link, which allows the link to stay open.
// It reports whether the link still exists.
func (l *Links) Prove(addr netip.AddrPort, member identity.NodeID) (open bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	k := l.byAddr[addr]
	if k == nil || k.proven.Swap(true) {
		return k != nil
	}
	k.member = member
	l.makeRoom(maxPerMember, func(o *link) bool { return o.member == member })
	l.makeRoom(maxProven, func(o *link) bool { return o.proven.Load() })
	if t := l.targets[addr]; t != nil {
		t.err = nil
		t.proven = true
	}
	return true
}

// makeRoom closes the oldest accepted link that matches isOfKind, if the number of such links exceeds
// most. The caller holds mu.
func (l *Links) makeRoom(most int, isOfKind func(*link) bool) {
	n := 0
	for _, k := range l.accepted {
		if isOfKind(k) {
			n++
		}
	}
	if n > most {
		oldest := slices.IndexFunc(l.accepted, isOfKind)
		l.accepted[oldest].close()
		l.accepted = slices.Delete(l.accepted, oldest, oldest+1)
	}
}

// Close closes the links to a member that this host has dialled.
func (l *Links) Close(member identity.NodeID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for addr := range l.targets {
		if k := l.byAddr[addr]; k != nil && k.member == member {
			k.close()
		}
	}
}

// Expel closes all links to a member, whichever side has dialled them.
func (l *Links) Expel(member identity.NodeID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, k := range l.byAddr {
		if k.member == member {
			k.close()
		}
	}
}

// Describe returns a description of a link for users. That is the URL of a dialled link, or the remote
// address of an accepted link, which may be that of a proxy.
func (l *Links) Describe(addr netip.AddrPort) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if t := l.targets[addr]; t != nil {
		return t.url
	}
	if k := l.byAddr[addr]; k != nil {
		return k.remote
	}
	return "a closed WebSocket"
}

// remove forgets a link that has ended.
func (l *Links) remove(k *link, cause error) {
	l.cfg.Logger.Debug("websocket ended", "endpoint", k.remote, "err", cause)
	l.mu.Lock()
	delete(l.byAddr, k.addr)
	l.accepted = slices.DeleteFunc(l.accepted, func(o *link) bool { return o == k })
	if t := l.targets[k.addr]; t != nil {
		t.ended(l.now(), k, cause)
	}
	l.mu.Unlock()
	if k.proven.Load() {
		l.cfg.OnClose(k.addr)
	}
}
