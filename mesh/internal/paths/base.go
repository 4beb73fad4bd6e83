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
	cfg       Config
	log       *slog.Logger
	start     time.Time
	notes     notes
	pauses    pauses
	view      atomic.Pointer[topology.View] // only Hubs replaces it
	strangers atomic.Uint64                 // datagrams of no known kind or member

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
	b.notes.wakeRun()
}

// notes are requests to Run from wireguard-go's goroutines, which must not block. They are safe for
// concurrent use.
type notes struct {
	wake chan struct{}

	mu         sync.Mutex
	wanted     map[identity.NodeID]bool // members to send to; false: only as their relay
	handshakes map[identity.NodeID]struct{}
	unanswered map[identity.NodeID]time.Duration // since when
	burnt      bool
}

func newNotes() notes {
	return notes{wake: make(chan struct{}, 1), wanted: make(map[identity.NodeID]bool), handshakes: make(map[identity.NodeID]struct{})}
}

// wantPath notes that this node has something to send to a member.
func (n *notes) wantPath(id identity.NodeID) { n.want(id, true) }

// wantDirect notes that this node, as a relay, has something to pass on to a member.
func (n *notes) wantDirect(id identity.NodeID) { n.want(id, false) }

func (n *notes) want(id identity.NodeID, forUs bool) {
	n.mu.Lock()
	before, noted := n.wanted[id]
	n.wanted[id] = before || forUs
	n.mu.Unlock()
	if !noted {
		n.wakeRun()
	}
}

// handshaking notes that the tunnel has begun a handshake with a member.
func (n *notes) handshaking(id identity.NodeID) {
	n.mu.Lock()
	n.handshakes[id] = struct{}{}
	n.mu.Unlock()
	n.wakeRun()
}

// noteUnanswered notes that a member has not acknowledged data that left at since.
func (n *notes) noteUnanswered(id identity.NodeID, since time.Duration) {
	n.mu.Lock()
	if n.unanswered == nil {
		n.unanswered = make(map[identity.NodeID]time.Duration)
	}
	n.unanswered[id] = since
	n.mu.Unlock()
	n.wakeRun()
}

// takeUnanswered returns what noteUnanswered has noted, and forgets it.
func (n *notes) takeUnanswered() (all map[identity.NodeID]time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	all, n.unanswered = n.unanswered, nil
	return all
}

// keyBurnt notes that this node needs another WireGuard key.
func (n *notes) keyBurnt() {
	n.mu.Lock()
	n.burnt = true
	n.mu.Unlock()
	n.wakeRun()
}

// takeKeyBurnt reports whether this node needs another WireGuard key, once.
func (n *notes) takeKeyBurnt() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	burnt := n.burnt
	n.burnt = false
	return burnt
}

// wakeRun makes Run look at the notes and at peering soon. It does not wait.
func (n *notes) wakeRun() {
	chans.Signal(n.wake)
}

// take returns the members noted so far, and forgets them.
func (n *notes) take() (wanted map[identity.NodeID]bool, handshakes map[identity.NodeID]struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.wanted) > 0 {
		wanted, n.wanted = n.wanted, make(map[identity.NodeID]bool)
	}
	if len(n.handshakes) > 0 {
		handshakes, n.handshakes = n.handshakes, make(map[identity.NodeID]struct{})
	}
	return wanted, handshakes
}
