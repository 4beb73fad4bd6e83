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

// recentDifference is how long a digest of another member shows that this registry is out of date.
const recentDifference = 30 * time.Second

// Trouble is a member whose devices this node may not know, or know wrongly.
type Trouble struct {
	Peer identity.NodeID
	// Err wraps ErrNotUnderstood or registry.ErrFull. Any other error says why comparisons fail.
	Err error
}

// ErrNotUnderstood is wrapped by a Trouble's error if the member sends what doesn't parse.
var ErrNotUnderstood = errors.New("the peer violated the protocol")

// troubles has the results of the latest exchanges.
type troubles struct {
	mu       sync.Mutex
	byPeer   map[identity.NodeID]error // the last exchange brought what this node refuses
	failing  Trouble                   // the last of warnAfter or more failures in a row; zero: none
	differed time.Time                 // when a member last had another digest
}

// record notes how an exchange with a member ended. An error of the network changes nothing.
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

// Troubles returns the members that are alive and with which comparisons go wrong, by NodeID.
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
