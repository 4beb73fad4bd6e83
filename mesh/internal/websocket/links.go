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

// Bounds of accepted links; see the package comment.
const (
	maxUnproven  = 16
	maxProven    = 1024
	maxPerMember = 2 // a member that dials again has two for a moment
)

// DialFunc opens a TCP connection, as net.Dialer.DialContext does.
type DialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// Config is what Links needs. All fields but Listener and Dial must be set.
type Config struct {
	Listener net.Listener // Run closes it; nil: no links are accepted
	// Dial replaces the network in simulations. Nil: TCP, through the proxy that the environment names.
	Dial DialFunc
	// DialKeys and AcceptKeys return the join keys for the header of a request.
	DialKeys, AcceptKeys func() [][32]byte
	// Deliver gets each datagram, of at least one byte. It must not block or keep datagram.
	Deliver func(datagram []byte, from netip.AddrPort, proven bool)
	// OnClose is called when a link has ended that was proven.
	OnClose func(netip.AddrPort)
	Logger  *slog.Logger // for debug events
}

// Links are the WebSockets of a node. Make them with New, then call Run once. They are safe for
// concurrent use.
type Links struct {
	cfg     Config
	start   time.Time
	dials   chan *link    // for Run
	dropped atomic.Uint64 // datagrams for which a link had no room

	mu       sync.Mutex // guards what follows, and link.member
	byAddr   map[netip.AddrPort]*link
	accepted []*link // oldest first
	targets  map[netip.AddrPort]*target
}

// New returns Links without a link.
func New(cfg Config) *Links {
	return &Links{
		cfg: cfg, start: time.Now(), dials: make(chan *link, maxTargets),
		byAddr: make(map[netip.AddrPort]*link), targets: make(map[netip.AddrPort]*target),
	}
}

// Run dials and accepts links until ctx ends, and then closes all.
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

// The port of a link's address says which side has opened it.
const dialledPort, acceptedPort = 1, 2

// address returns the address of a link. Links differ in the first 64 bits, by which package join
// limits rates.
func address(name string, port uint16) netip.AddrPort {
	sum := sha256.Sum256([]byte(name))
	sum[0], sum[1] = 0xff, 0
	return netip.AddrPortFrom(netip.AddrFrom16([16]byte(sum[:16])), port)
}

// AddrOf returns the address of the link that Dial opens for a URL.
func AddrOf(url string) netip.AddrPort { return address(url, dialledPort) }

// IsDialled reports whether this node has opened the link at an address.
func IsDialled(addr netip.AddrPort) bool { return addr.Port() == dialledPort }

// Send sends a datagram, and does not keep it. It never waits: it drops the datagram if there is no
// link at the address, or if the link has no room. A link that is being dialled sends it later.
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

// Dropped counts the datagrams for which a link had no room.
func (l *Links) Dropped() uint64 { return l.dropped.Load() }

// Prove notes that a member has shown its key in a link, which may then stay. It reports whether
// the link is still there.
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

// makeRoom closes the oldest accepted link of a kind, if there are more than most; mu is held.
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

// Close closes the links that this node has dialled and the member has proven.
func (l *Links) Close(member identity.NodeID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for addr := range l.targets {
		if k := l.byAddr[addr]; k != nil && k.member == member {
			k.close()
		}
	}
}

// Expel closes all links that the member has proven.
func (l *Links) Expel(member identity.NodeID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, k := range l.byAddr {
		if k.member == member {
			k.close()
		}
	}
}

// Describe returns the URL of a dialled link, and for an accepted one from where it comes, which
// may be a proxy. The text is for people.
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
