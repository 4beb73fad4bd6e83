package gossip

import (
	"maps"
	"sync"

	"github.com/serialspan/serialspan/mesh/identity"
)

// refusals remembers the members that a followed hub lists, but that this host does not admit. A site with an allowlist
// refuses all other sites, for example. The two digests would then never agree, and the hub would send the refused
// records again in each repair. So towards that hub, this host's listing and digest include the refused members as the
// hub has last listed them. They have no other effect.
//
// It is safe for concurrent use. Its methods call Config.Admits, so the caller must not hold Gossip.mu.
type refusals struct {
	cfg *Config

	mu    sync.Mutex
	byHub map[identity.NodeID]listing // a listing is replaced, never modified
}

// note stores the refused entries of a member's listing, if this host follows that member.
func (r *refusals) note(from identity.NodeID, theirs listing) {
	view := r.cfg.Hubs.View()
	var refused listing
	if view.Follows(from) {
		refused = r.refusedIn(theirs)
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.byHub[from] = refused
	maps.DeleteFunc(r.byHub, func(hub identity.NodeID, _ listing) bool { return !view.Follows(hub) })
}

// listedBy returns the stored entries of a hub that are still refused. A member that has been admitted since then is
// left out, so that the digests differ, and a repair fetches its record.
func (r *refusals) listedBy(hub identity.NodeID) listing {
	r.mu.Lock()
	stored := r.byHub[hub]
	r.mu.Unlock()
	return r.refusedIn(stored)
}

func (r *refusals) refusedIn(all listing) listing {
	refused := make(listing)
	for id, entry := range all {
		if id != r.cfg.Self && !r.cfg.Admits(id) {
			refused[id] = entry
		}
	}
	return refused
}
