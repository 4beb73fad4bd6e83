package paths

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/chans"
	"github.com/serialspan/serialspan/mesh/internal/topology"
)

// base holds the state that Paths and all its parts share.
type base struct {
	cfg    Config
	log    *slog.Logger
	start  time.Time
	inbox  inbox
	pauses pauses
	view   atomic.Pointer[topology.View] // the current topology; only Hubs replaces it
	junk   atomic.Uint64                 // counts datagrams of an unknown kind or from an unknown sender

	mu sync.Mutex // guards the fields below, and the state of Paths and all its parts
	// relaysChanged is set when a path or a record has changed, so that Run chooses the relays again.
	relaysChanged bool
	calls         []func() // the callbacks that callLater has queued
}

// now returns the monotonic time since New. The points in time in this package are on this clock.
func (b *base) now() time.Duration { return time.Since(b.start) }

// callLater queues f, which Run then calls with no lock held. The callbacks in Config are called this
// way. The caller holds mu.
func (b *base) callLater(f func()) {
	b.calls = append(b.calls, f)
	b.inbox.wakeRun()
}

// inbox collects requests to Run from wireguard-go's goroutines, which must not block. It is safe for
// concurrent use.
type inbox struct {
	wake chan struct{}

	mu sync.Mutex
	// wanted holds the members that need a path. The value is true if this host has data of its own for
	// the member, and false if it only relays data.
	wanted map[identity.NodeID]bool
	// handshakes holds the members with which the tunnel has started a handshake.
	handshakes map[identity.NodeID]struct{}
	// unacked holds the members that have not acknowledged data, with the time at which it was sent.
	unacked map[identity.NodeID]time.Duration
	// needsNewKey is true if this host must replace its WireGuard key.
	needsNewKey bool
}

func newInbox() inbox {
	return inbox{wake: make(chan struct{}, 1), wanted: make(map[identity.NodeID]bool), handshakes: make(map[identity.NodeID]struct{})}
}

// wantPath records that this host has data to send to a member.
func (n *inbox) wantPath(id identity.NodeID) { n.want(id, true) }

// wantDirect records that this host, as a relay, has a message to forward to a member.
func (n *inbox) wantDirect(id identity.NodeID) { n.want(id, false) }

func (n *inbox) want(id identity.NodeID, forUs bool) {
	n.mu.Lock()
	before, noted := n.wanted[id]
	n.wanted[id] = before || forUs
	n.mu.Unlock()
	if !noted {
		n.wakeRun()
	}
}

// noteHandshake records that the tunnel has started a handshake with a member.
func (n *inbox) noteHandshake(id identity.NodeID) {
	n.mu.Lock()
	n.handshakes[id] = struct{}{}
	n.mu.Unlock()
	n.wakeRun()
}

// noteUnacked records that a member has not acknowledged data that was sent at the time since.
func (n *inbox) noteUnacked(id identity.NodeID, since time.Duration) {
	n.mu.Lock()
	if n.unacked == nil {
		n.unacked = make(map[identity.NodeID]time.Duration)
	}
	n.unacked[id] = since
	n.mu.Unlock()
	n.wakeRun()
}

// drainUnacked returns and clears the entries that noteUnacked has recorded.
func (n *inbox) drainUnacked() (all map[identity.NodeID]time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	all = n.unacked
	n.unacked = nil
	return all
}

// requestNewKey records that this host needs a new WireGuard key.
func (n *inbox) requestNewKey() {
	n.mu.Lock()
	n.needsNewKey = true
	n.mu.Unlock()
	n.wakeRun()
}

// drainNewKeyRequest reports whether a new WireGuard key was requested, and clears the request.
func (n *inbox) drainNewKeyRequest() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	wasRequested := n.needsNewKey
	n.needsNewKey = false
	return wasRequested
}

// wakeRun makes Run process the inbox and call peering's Tick soon. It does not block.
func (n *inbox) wakeRun() {
	chans.Signal(n.wake)
}

// drain returns and clears the pending path requests and handshakes.
func (n *inbox) drain() (wanted map[identity.NodeID]bool, handshakes map[identity.NodeID]struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.wanted) > 0 {
		wanted = n.wanted
		n.wanted = make(map[identity.NodeID]bool)
	}
	if len(n.handshakes) > 0 {
		handshakes = n.handshakes
		n.handshakes = make(map[identity.NodeID]struct{})
	}
	return wanted, handshakes
}
