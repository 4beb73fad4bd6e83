package agent

import (
	"context"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// followMembers hands changes of the members to the registry and to the rest of the agent.
func (a *Agent) followMembers(ctx context.Context) {
	changes, stop := a.mesh.Watch()
	defer stop()
	epoch := a.store.Epoch()
	a.takeMembers(a.mesh.Members())
	for seen := uint64(0); ; {
		if now := a.mesh.Status().Epoch; now != epoch {
			epoch = now
			if err := a.sync.SetEpoch(epoch); err != nil {
				a.log.Error("devices cannot be signed again", "err", err)
				a.noteRefused(err)
			}
		}
		if now := a.mesh.Membership(); now != seen {
			seen = now
			a.takeMembers(a.mesh.Members())
		}
		looked := time.Now()
		select {
		case <-ctx.Done():
			return
		case <-changes:
		}
		// If many nodes start at once, don't look at all members for each of them.
		select {
		case <-ctx.Done():
			return
		case <-time.After(max(0, max(followGap, time.Duration(len(*a.peers.Load()))*followEach)-time.Since(looked))):
		}
	}
}

// The least time between two looks at all members is followGap, or followEach for each member
// if that is more. A look takes microseconds a member.
const (
	followGap  = 100 * time.Millisecond
	followEach = time.Millisecond
)

func (a *Agent) takeMembers(members []mesh.Member) {
	views := make(map[identity.NodeID]registry.MemberView)
	names := make(map[identity.NodeID]string)
	var peers []identity.NodeID
	for _, m := range members {
		views[m.ID] = registry.MemberView{Name: m.Name, Alive: m.State == mesh.Alive}
		names[m.ID] = m.Name
		if m.State == mesh.Alive && m.Verified && !m.Self { // gossip may tell of members that don't exist
			peers = append(peers, m.ID)
		}
	}
	a.names.Store(&names)
	a.peers.Store(&peers)
	a.registry.SetMembers(views)
	a.sync.MembersChanged()
	a.outdated.MembersChanged()
}

// nameOf returns a member's name for people, its short NodeID if it has none.
func (a *Agent) nameOf(id identity.NodeID) string {
	if name := (*a.names.Load())[id]; name != "" {
		return name
	}
	if id.IsZero() {
		return ""
	}
	return id.Short()
}
