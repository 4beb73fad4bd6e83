package registrysync

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// recentDifference is how long this registry counts as out of date after a member's digest differed.
const recentDifference = 30 * time.Second

// Trouble describes a member whose devices may be missing or outdated in this host's registry.
type Trouble struct {
	Peer identity.NodeID
	// Err wraps ErrNotUnderstood or registry.ErrFull. Any other error says why comparisons fail.
	Err error
}

// ErrNotUnderstood is wrapped by a Trouble's error if the member sent data that cannot be parsed.
var ErrNotUnderstood = errors.New("the peer violated the protocol")

// troubles holds the results of the latest exchanges.
type troubles struct {
	mu       sync.Mutex
	byPeer   map[identity.NodeID]error // why this host refused data in its last exchange with each member
	failing  Trouble                   // the latest failure, after at least warnAfter in a row; otherwise zero
	differed time.Time                 // when a member's digest last differed
}

// record stores the result of an exchange with a member. It ignores network errors.
func (t *troubles) record(peer identity.NodeID, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if errors.Is(err, registry.ErrMessage) {
		err = fmt.Errorf("%w: %w", ErrNotUnderstood, err)
	}
	switch {
	case err == nil:
		delete(t.byPeer, peer)
		t.failing = Trouble{}
	case errors.Is(err, ErrNotUnderstood), errors.Is(err, registry.ErrFull):
		t.byPeer[peer] = err
	}
}

func (t *troubles) setFailing(last Trouble) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.failing = last
}

func (t *troubles) recordDifference() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.differed = time.Now()
}

// Troubles returns the members that are alive and with which comparisons fail. Members whose data was refused
// come first, sorted by NodeID.
func (e *Engine) Troubles() []Trouble {
	peers, t := e.cfg.Peers(), &e.troubles
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.byPeer, func(id identity.NodeID, _ error) bool { return !slices.Contains(peers, id) })
	var all []Trouble
	for _, id := range slices.SortedFunc(maps.Keys(t.byPeer), identity.NodeID.Compare) {
		all = append(all, Trouble{id, t.byPeer[id]})
	}
	f := t.failing
	isUnlistedFailure := f.Err != nil && t.byPeer[f.Peer] == nil
	isOutOfDate := time.Since(t.differed) < recentDifference
	if isUnlistedFailure && isOutOfDate && slices.Contains(peers, f.Peer) {
		all = append(all, f)
	}
	return all
}
