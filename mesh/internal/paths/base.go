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

// base is what Paths and all its parts share.
type base struct {
	cfg    Config
	log    *slog.Logger
	start  time.Time
	inbox  inbox
	pauses pauses
	view   atomic.Pointer[topology.View] // only Hubs replaces it
	junk   atomic.Uint64                 // datagrams of no known kind or member

	mu sync.Mutex // guards what follows, and the state of Paths and of all its parts
	// relaysChanged is set when a path or a record has changed, so that Run chooses the relays again.
	relaysChanged bool
	calls         []func() // queued by callLater
}

// now is the monotonic time since New.
func (b *base) now() time.Duration { return time.Since(b.start) }

// callLater makes Run call f with no lock held. The functions in Config are called this way. mu is held.
func (b *base) callLater(f func()) {
	b.calls = append(b.calls, f)
	b.inbox.wakeRun()
}

// inbox are requests to Run from wireguard-go's goroutines, which must not block. They are safe for
// concurrent use.
type inbox struct {
	wake chan struct{}

	mu          sync.Mutex
	wanted      map[identity.NodeID]bool // members to send to; false: only as their relay
	handshakes  map[identity.NodeID]struct{}
	unacked     map[identity.NodeID]time.Duration // since when
	needsNewKey bool
}

func newInbox() inbox {
	return inbox{wake: make(chan struct{}, 1), wanted: make(map[identity.NodeID]bool), handshakes: make(map[identity.NodeID]struct{})}
}

// wantPath notes that this node has something to send to a member.
func (n *inbox) wantPath(id identity.NodeID) { n.want(id, true) }

// wantDirect notes that this node, as a relay, has something to pass on to a member.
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

// noteHandshake notes that the tunnel has begun a handshake with a member.
func (n *inbox) noteHandshake(id identity.NodeID) {
	n.mu.Lock()
	n.handshakes[id] = struct{}{}
	n.mu.Unlock()
	n.wakeRun()
}

// noteUnacked notes that a member has not acknowledged data that left at since.
func (n *inbox) noteUnacked(id identity.NodeID, since time.Duration) {
	n.mu.Lock()
	if n.unacked == nil {
		n.unacked = make(map[identity.NodeID]time.Duration)
	}
	n.unacked[id] = since
	n.mu.Unlock()
	n.wakeRun()
}

// drainUnacked returns what noteUnanswered has noted, and forgets it.
func (n *inbox) drainUnacked() (all map[identity.NodeID]time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	all = n.unacked
	n.unacked = nil
	return all
}

// requestNewKey notes that this node needs another WireGuard key.
func (n *inbox) requestNewKey() {
	n.mu.Lock()
	n.needsNewKey = true
	n.mu.Unlock()
	n.wakeRun()
}

// drainNewKeyRequest reports whether this node needs another WireGuard key, once.
func (n *inbox) drainNewKeyRequest() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	burnt := n.needsNewKey
	n.needsNewKey = false
	return burnt
}

// wakeRun makes Run look at the notes and at peering soon. It does not wait.
func (n *inbox) wakeRun() {
	chans.Signal(n.wake)
}

// drain returns the members noted so far, and forgets them.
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
