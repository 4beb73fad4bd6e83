package recovery

import (
	"context"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/chans"
	"github.com/serialspan/serialspan/mesh/internal/paths"
)

// Follower is a site's side of a recovery. It has no state of its own, and is safe for concurrent use.
type Follower struct{ cfg Config }

// NewFollower returns a Follower.
func NewFollower(cfg Config) *Follower { return &Follower{cfg: cfg} }

// PathUp must be called when a member has got a path.
func (f *Follower) PathUp(id identity.NodeID) {
	state := f.cfg.Paths.Hubs.ReturnState(id)
	if state != paths.HubPaces && state != paths.HubPacesOthers {
		return
	}
	if f.cfg.Trust.Scheduler.HasNewsFor(id) {
		f.cfg.Trust.Scheduler.Deliver(id)
	}

	// The hub's new record is usually all that an exchange of member lists would deliver, and the join handshake
	// has already brought it.
	if signed, isKnown := f.cfg.Roster.Get(id); isKnown && state == paths.HubPaces {
		f.cfg.Gossip.Introduce(id, signed.Wire())
	}
}

// AwaitHub reports whether a member is a returning hub that will connect to this host by itself. Only its probe
// response shows that, so AwaitHub blocks until such a hub has a path, or ctx ends. changes must signal new paths.
func (f *Follower) AwaitHub(ctx context.Context, id identity.NodeID, changes <-chan struct{}) (willConnect bool) {
	for {
		state := f.cfg.Paths.Hubs.ReturnState(id)
		if state != paths.HubLost || !chans.Wait(ctx, changes) {
			return state == paths.HubPaces
		}
	}
}
